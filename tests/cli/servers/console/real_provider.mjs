// An OpenID provider on loopback, made with npm's oidc-provider. It accepts any password.
// The only argument is JSON with: folder (of node_modules), port, client, groupsFile, lifetimeS.
import { generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { pathToFileURL } from "node:url";

const { folder, port, client, groupsFile, lifetimeS } = JSON.parse(process.argv[2]);
const { default: Provider } = await import(pathToFileURL(`${folder}/node_modules/oidc-provider/lib/index.js`));
const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });

const provider = new Provider(`http://localhost:${port}`, {
  clients: [{ ...client, grant_types: ["authorization_code", "refresh_token"] }],
  jwks: { keys: [key] },
  claims: { openid: ["sub"], profile: ["preferred_username"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, preferred_username: `${sub}@example.com` }) }),
  extraTokenClaims: (_, token) => ({ groups: JSON.parse(readFileSync(groupsFile))[token.accountId] }),
  pkce: { required: () => true },
  rotateRefreshToken: true,
  features: {
    revocation: { enabled: true },
    resourceIndicators: {
      defaultResource: () => "urn:kafka",
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({ audience: "kafka", scope: "kafka", accessTokenFormat: "jwt", accessTokenTTL: lifetimeS }),
    },
  },
});

// Its pages would load a font from the internet.
provider.use(async (context, next) => {
  await next();
  if (typeof context.body === "string") context.body = context.body.replace(/@import url\([^)]*\);/g, "");
});
provider.on("grant.revoked", () => console.log("a grant is revoked"));
provider.listen(port, "127.0.0.1", () => console.log("the provider listens"));
