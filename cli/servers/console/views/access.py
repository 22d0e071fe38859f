"""Views that list and change SCRAM users, ACLs and quotas."""

from collections.abc import Mapping
from enum import IntEnum
from functools import partial
from typing import Final

from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.views import forms
from cli.servers.console.visit import Visit
from metadata.cluster.acls import (
    WILDCARD,
    Acl,
    AclFilter,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
)
from metadata.cluster.scram_credentials import ITERATIONS_USUAL, ScramMechanism
from partitions.clients.tools.errors import Denied
from partitions.clients.tools.security import acls, quotas, revoking, users
from partitions.clients.tools.security.collector import ignored_groups
from partitions.clients.tools.security.typed_acls import (
    EVERYBODY,
    acl_warnings,
    name_warnings,
    typed_acl,
    typed_user,
)
from partitions.clients.tools.words import counted

DEFAULT: Final = "(default)"


def _by_word(kind: type[IntEnum]) -> dict[str, int]:
    return {each.name.lower().replace("_", "-"): each.value for each in kind}


CHOICES: Final[Mapping[str, Mapping[str, int]]] = {
    "resource": _by_word(AclResourceType),
    "pattern": _by_word(PatternType),
    "operation": _by_word(AclOperation),
    "permission": _by_word(AclPermission),
}
"""For each field of an ACL, Kafka's codes by the words of `acls.described`."""

routes = ConsoleRoutes()


# --- users


@routes.page("/users", "users.html")
async def list_users(visit: Visit) -> Data:
    """List the users who have SCRAM credentials."""
    known = await visit.shared(("users",), partial(users.credentials, visit.client))
    names = forms.searched(visit, sorted(known), str)
    return {"users": visit.paged([{"user": x, "mechanisms": sorted(known[x])} for x in names])}


@routes.action("/users")
async def create_user(visit: Visit) -> Done:
    """Create a user with credentials for both SCRAM mechanisms. If ACLs already allow the name
    something, the field `acls` must say whether to keep or to delete them."""
    name = typed_user(forms.new_name(visit, "name", "user"))
    password = forms.required(visit, "password", "a password")
    if name in await users.credentials(visit.client):
        raise ViewRefused(f"User {name} already exists.", 409)
    choice, text = forms.choice(visit, "acls", ("", "keep", "delete")), f"User {name} is created."
    if choice != "keep" and (inherited := await revoking.allowed_to(visit.client, name)):
        if not choice:
            raise ViewRefused(
                f"User {name} would get the ACLs that are stored for that name: "
                f"{revoking.summary(inherited)}. Choose whether to keep or to delete them.",
                409,
            )
        deleted = await revoking.revoke_from_name(visit.client, name)
        text += f" The name has lost {counted(len(deleted), 'ACL')}."
    wanted = {each.title: ITERATIONS_USUAL for each in ScramMechanism}
    await users.set_password(visit.client, name, wanted, password)
    if count := await acls.count_of_user(visit.client, name):
        text += f" It has the {counted(count, 'ACL')} stored for that name."
    return Done(text, url("/users"))


async def _mechanisms(visit: Visit, user: str) -> dict[str, int]:
    found = (await users.credentials(visit.client)).get(user)
    if found is None:
        raise ViewRefused(f"There is no user {user}.", 404)
    return found


@routes.action("/users/{user}/password")
async def change_password(visit: Visit, user: str) -> Done:
    """Change a user's password for each SCRAM mechanism that the user already has."""
    password = forms.required(visit, "password", "a password")
    wanted = dict.fromkeys(await _mechanisms(visit, user), ITERATIONS_USUAL)
    await users.set_password(visit.client, user, wanted, password)
    return Done(f"The password of {user} is changed.", url("/users"))


@routes.action("/users/{user}/delete", confirm="user")
async def delete_user(visit: Visit, user: str) -> Done:
    """Delete a user's SCRAM credentials. The user's ACLs and quotas remain."""
    await users.remove(visit.client, user, await _mechanisms(visit, user))
    text = f"User {user} is deleted."
    if count := await acls.count_of_user(visit.client, user):
        text += f" The name keeps its {counted(count, 'ACL')}."
    return Done(text, url("/users"))


# --- ACLs


@routes.page("/rules", "acls.html")
async def list_acls(visit: Visit) -> Data:
    """List all ACLs, or with `user` those of that user and of everybody. `is_on` in the result is
    false if the cluster has authorization turned off."""

    async def listed() -> list[dict[str, str]] | None:
        try:
            found = await acls.listed(visit.client, AclFilter())
        except Denied:
            raise ViewRefused("Listing ACLs needs Describe on the cluster.", 403) from None
        except acls.AclsAreOff:
            return None
        return sorted(map(acls.described, found), key=lambda row: [*row.values()])

    rows = await visit.shared(("rules",), listed)
    if rows and (user := visit.text("user")):
        rows = [row for row in rows if row["principal"] in (f"User:{user}", EVERYBODY)]
    return {
        "is_on": rows is not None,
        "rules": visit.paged(forms.searched(visit, rows or [], lambda x: " ".join(x.values()))),
        "choices": {name: list(words) for name, words in CHOICES.items()},
    }


def _chosen(visit: Visit, field: str) -> int:
    return CHOICES[field][forms.choice(visit, field, CHOICES[field])]


@routes.action("/rules")
async def add_acl(visit: Visit) -> Done:
    """Create the ACL that the form describes, with the permissions of the console's user."""
    forms.required(visit, "operation", "an operation")
    acl = typed_acl(
        forms.required(visit, "principal", "a user, Group:NAME, or * for everybody"),
        AclPermission(_chosen(visit, "permission")),
        AclOperation(_chosen(visit, "operation")),
        AclResourceType(_chosen(visit, "resource")),
        visit.text("name"),
        PatternType(_chosen(visit, "pattern")),
        visit.text("host").strip() or WILDCARD,
    )
    exists = await forms.former(acls.listed(visit.client, AclFilter(*acl)))
    await acls.add(visit.client, [acl])
    text = f"The ACL for {acl.principal} is added."
    if exists:
        text = f"Nothing was changed: this ACL for {acl.principal} already exists."
    for warning in [*acl_warnings([acl]), *await ignored_groups(visit.client, [acl.principal])]:
        text += f" {warning}."
    return Done(text, forms.next_page(visit, "/rules"))


@routes.action("/rules/delete", confirm="principal")
async def delete_acl(visit: Visit) -> Done:
    """Remove exactly one ACL, whose fields come from its row in the list."""
    acl = Acl(
        _chosen(visit, "resource"),
        visit.text("name"),
        _chosen(visit, "pattern"),
        forms.required(visit, "principal", "the principal"),
        visit.text("host") or WILDCARD,
        _chosen(visit, "operation"),
        _chosen(visit, "permission"),
    )
    if not await acls.remove(visit.client, acl.principal, [AclFilter(*acl)]):
        raise ViewRefused(f"{acl.principal} no longer has this ACL.", 404)
    return Done(f"The ACL for {acl.principal} is deleted.", forms.next_page(visit, "/rules"))


# --- quotas


@routes.page("/quotas", "quotas.html")
async def list_quotas(visit: Visit) -> Data:
    """List all quotas. As in `quorate quota list`, an empty name stands for the default."""
    everybody = quotas.QuotaOwner(None, None, None)
    rows = await visit.shared(("quotas",), partial(quotas.describe, visit.client, everybody))

    def words(row: Data) -> str:
        return " ".join(str(row[key] or "") for key in (*quotas.KINDS, "quota"))

    found = sorted(forms.searched(visit, rows, words), key=words)
    return {"quotas": visit.paged(found), "names": list(quotas.UNITS)}


def _entity(visit: Visit) -> quotas.QuotaOwner:
    if visit.text("owner"):  # of a row, whose name may even be "(default)"
        return forms.carried(visit, "owner", quotas.QuotaOwner)
    names = [visit.text(kind) for kind in quotas.KINDS]
    if not any(names):
        raise ViewRefused(f"Give a user, a client id or an address, or {DEFAULT} for one.", 400)
    typed = quotas.QuotaOwner(*["" if name == DEFAULT else name or None for name in names])
    return quotas.typed_owner(typed, f"the name {DEFAULT}")


async def _alter(visit: Visit, name: str, limit: float | None) -> bool:
    """Set or delete the quota of the form's entity. Return False if it already was so."""
    entity = _entity(visit)
    rows = await forms.former(quotas.describe(visit.client, entity))
    await quotas.alter(visit.client, entity, {name: limit}, validate_only=False)
    limits = {(x["user"], x["client_id"], x["ip"], x["quota"]): x["value"] for x in rows or ()}
    return rows is None or limits.get((*entity, name)) != limit


@routes.action("/quotas")
async def set_quota(visit: Visit) -> Done:
    """Set one quota."""
    name = forms.choice(visit, "quota", quotas.UNITS)
    limit = quotas.parse(name, forms.required(visit, "limit", "a limit").strip())
    shown = quotas.shown(name, limit)
    if not await _alter(visit, name, limit):
        return Done(f"Nothing was changed: {name} already was {shown}.", url("/quotas"))
    sentences = [f"{name} is now {shown}", *name_warnings(visit.text("user"))]
    return Done(f"{'. '.join(sentences)}.", url("/quotas"))


@routes.action("/quotas/delete", confirm="quota")
async def delete_quota(visit: Visit) -> Done:
    """Delete one quota, after which the next most specific quota applies."""
    name = forms.required(visit, "quota", "the quota")
    if not await _alter(visit, name, None):
        raise ViewRefused(f"Nothing was changed: this quota {name} does not exist.", 404)
    return Done(f"The quota {name} is deleted.", url("/quotas"))
