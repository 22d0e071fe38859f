// Requests to the console. A proxy in between may respond in its place, with a page of its own.

const NO_CONSOLE = "The console does not respond.";
const LIMIT_MS = 40000;

// Its message is a sentence for the user. `status` is 0 if the console has not responded.
export class Failure extends Error {
  constructor(message, status = 0) {
    super(message);
    this.status = status;
  }
}

// Returns the response, whose body is unread.
async function request(address, options) {
  try {
    return await fetch(address, options);
  } catch {
    throw new Failure(NO_CONSOLE);
  }
}

// The failure for a response that is neither a page nor the result of a form.
function unexpected({ status, headers }, text) {
  if (status === 401) return new Failure("Your session has ended.", status);
  // The console's server refuses some requests in plain text.
  const isOwn = status >= 400 && status <= 500 && headers.get("Content-Type")?.startsWith("text/plain");
  if (isOwn && text.trim()) return new Failure(text.trim().slice(0, 300), status);
  const isRefusal = status >= 400 && status < 500 && status !== 408 && status !== 429;
  if (isRefusal) return new Failure(`A proxy has refused the request, with status ${status}.`, status);
  return new Failure(`A proxy has responded instead of the console, with status ${status}.`);
}

async function textOf(response) {
  try {
    return await response.text();
  } catch {
    throw new Failure(NO_CONSOLE);
  }
}

// Polling with `isLive` does not keep a session from ending.
export function requestPage(address, { signal, isLive }) {
  const signals = [AbortSignal.timeout(LIMIT_MS), ...(signal ? [signal] : [])];
  return request(address, { signal: AbortSignal.any(signals), headers: isLive ? { "X-Live": "1" } : {} });
}

// Returns one of the console's pages, which may be that of an error.
export async function pageOf(response) {
  const text = await textOf(response);
  const page = new DOMParser().parseFromString(text, "text/html");
  if (!page.querySelector("body[data-every]")) throw unexpected(response, text);
  document.dispatchEvent(new CustomEvent("fetched", { detail: page }));
  return page;
}

// Returns the result of a form: an `error`, or a `message` and a `location`.
export async function post(address, body) {
  const response = await request(address, { method: "POST", headers: { Accept: "application/json" }, body });
  const text = await textOf(response);
  let result = null;
  try {
    result = JSON.parse(text);
  } catch {
    // It is not from the console.
  }
  const isOwn = response.ok ? result?.location : result?.error && result.status === response.status;
  if (!isOwn || response.status === 401) throw unexpected(response, text);
  return result;
}
