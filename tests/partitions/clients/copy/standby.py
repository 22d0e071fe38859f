"""A source and its mirror, with the users and ACLs of both."""

from metadata.cluster.acls import AclOperation
from partitions.clients.copy.cluster import describing
from partitions.clients.kafka import CONTROLLER, users
from partitions.protocol import wire
from tests.kits.clients.copies import SECOND_US, committed, pause
from tests.kits.clients.copy_stories import ACLS_ON
from tests.partitions.clients.copy.pair import PLACE, Pair

SECURE = ACLS_ON | {"allow.everyone.if.no.acl.found": "true"}


class Standby(Pair):
    def cycle(self):
        """A new process makes the cycle, so it knows only what the target says."""
        return self.run(self.new_mirror().cycle())

    def wait(self, seconds):
        self.run(pause(self.old, seconds), limit_us=600 * SECOND_US)

    def offset(self):
        return self.run(committed(self.new, "g")).get(PLACE)

    def add_user(self, client, name, password, mechanism=1):
        key = password * 32 * mechanism
        self.run(
            users.import_credentials(
                client, [users.Credential(name, mechanism, 4096, password, key, key)]
            )
        )

    def drop_user(self, name, client=None):
        schema = wire.alter_user_scram_credentials
        deletion = schema.ScramCredentialDeletion(name=name, mechanism=1)
        self.run(
            (client or self.old).request(
                CONTROLLER, schema.AlterUserScramCredentialsRequest(deletions=[deletion])
            )
        )

    def passwords(self):
        return sorted(
            (each.user, each.salt) for each in self.run(users.export_credentials(self.new))
        )

    def allow(self, client, name, kind=2):
        acl = wire.create_acls.AclCreation(
            resource_type=kind, resource_name=name, resource_pattern_type=3, principal="User:app",
            host="*", operation=2, permission_type=3,
        )  # fmt: skip
        self.run(client.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl])))

    def deny_in_target(self, name, operation, kind=2):
        """The mirror's user may do all but this with the resource."""
        acls = [
            wire.create_acls.AclCreation(
                resource_type=kind, resource_name=name, resource_pattern_type=3, host="*",
                principal="User:ANONYMOUS", operation=each, permission_type=permission,
            )
            for each, permission in ((AclOperation.ALL, 3), (operation, 2))
        ]  # fmt: skip
        self.run(self.new.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=acls)))

    def allowed(self):
        return [acl.resource_name for acl in self.run(describing.list_acls(self.new))]
