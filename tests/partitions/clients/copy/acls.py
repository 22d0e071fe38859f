"""Creates and deletes ACLs that are given as a copy describes them."""

from msgspec.structs import astuple

from metadata.cluster.acls import Acl, AclFilter
from partitions.clients.kafka import CONTROLLER
from partitions.clients.kafka.acls import create_request, delete_request


async def create(client, *acls):
    await client.request(CONTROLLER, create_request([Acl(*astuple(each)) for each in acls]))


async def delete(client, *acls):
    await client.request(CONTROLLER, delete_request([AclFilter(*astuple(each)) for each in acls]))
