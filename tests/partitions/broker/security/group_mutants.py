"""Mutants of the rules for groups in ACLs, each with the name of the test that must catch it."""

from contextlib import suppress
from functools import cache

from metadata.cluster.decisions import acls as decisions
from metadata.cluster.feature_levels import GROUP_PRINCIPALS
from partitions.broker.assembly import sasl_rules, services
from partitions.broker.ops.group_sources import GroupSourceWatch
from partitions.broker.security import acls
from partitions.broker.security.acls import AclAuthorizer, AclIndex
from partitions.broker.security.sasl import json_web_tokens, user_groups
from partitions.broker.security.sasl.authentication import Authentication
from partitions.broker.security.sasl.exchange import Authenticated, NotReady, SaslFailed
from partitions.broker.security.sasl.ldap import LdapUsers
from partitions.broker.security.sasl.user_groups import GroupsClaim

MUTANTS = {}
GROUPS_BY_USER = {}


def mutant(owner, name, test):
    """The decorated function replaces `owner.name`, and gets the real one as its first argument."""

    def add(function):
        MUTANTS[function.__name__] = owner, name, function, test

    return add


@mutant(acls, "_groups_in", "test_a_group_gives_its_rights_to_its_members")
def only_some_groups_are_looked_up(real, entries, groups):
    return real(entries, frozenset(sorted(groups)[:1]))


@mutant(acls, "_verdict", "test_a_deny_wins")
def the_users_own_acl_beats_a_groups_deny(real, entries, client, operation):
    own = real(entries, client._replace(groups=frozenset()), operation)
    return own or real(entries, client, operation)


@mutant(acls, "_verdict", "test_a_deny_wins")
def one_groups_allow_beats_anothers_deny(real, entries, client, operation):
    each = [real(entries, client._replace(groups={name}), operation) for name in client.groups]
    return any(each) or real(entries, client, operation)


@mutant(acls, "_groups_in", "test_groups_are_not_nested_and_have_no_wildcard")
def a_group_includes_its_subgroups(real, entries, groups):
    return real(entries, groups | {name.rpartition("/")[0] for name in groups})


@mutant(acls, "_groups_in", "test_groups_are_not_nested_and_have_no_wildcard")
def a_star_stands_for_all_groups(real, entries, groups):
    return real(entries, groups | {"*"})


@mutant(AclAuthorizer, "is_super_user", "test_a_group_is_no_user_and_no_super_user")
def a_group_can_be_a_super_user(real, self, caller):
    return any(f"Group:{name}" in self._super_users for name in caller.principal.groups)


@mutant(Authentication, "proceed", "test_a_new_token_replaces_the_groups_of_its_connection")
def a_connection_keeps_its_groups(real, self, result, wall_ms):
    return real(self, result._replace(groups=result.groups or self.groups), wall_ms)


ASKED = "test_ldap_is_asked_at_each_authentication_although_the_password_is_cached"


@mutant(sasl_rules, "group_search", ASKED)
def the_groups_of_ldap_are_cached(real, *arguments):
    return cache(real(*arguments))


@mutant(LdapUsers, "check", ASKED)
def a_cached_password_has_no_groups(real, self, name, password):
    return Authenticated(name) if self._accepted else real(self, name, password)


DOWN = "test_a_directory_that_is_down_closes_the_connection_without_a_refusal"


@mutant(LdapUsers, "_with_groups", DOWN)
def a_directory_that_is_down_means_no_groups(real, self, user):
    with suppress(NotReady):
        return real(self, user)
    return Authenticated(user)


@mutant(LdapUsers, "_with_groups", DOWN)
def a_directory_that_is_down_refuses_for_good(real, self, user):
    with suppress(NotReady):
        return real(self, user)
    raise SaslFailed("no groups", user)


@mutant(GroupsClaim, "read", "test_a_malformed_claim_refuses_the_login")
def a_malformed_claim_means_no_groups(real, self, claims, user):
    with suppress(SaslFailed):
        return real(self, claims, user)
    return frozenset()


@mutant(user_groups, "_checked", "test_more_groups_than_the_limit_refuse_the_login")
def too_many_groups_are_truncated(real, names, user):
    return real(names[: user_groups.GROUPS_MAX], user)


NOTICE = "test_a_providers_notice_of_too_many_groups_refuses_the_login"


@mutant(GroupsClaim, "_is_left_out", NOTICE)
def the_providers_notice_is_ignored(real, self, claims):
    return False


@mutant(user_groups, "_nested", "test_a_missing_claim_means_no_groups")
def a_missing_claim_is_malformed(real, claims, path):
    return real(claims, path) or False


@mutant(Authentication, "proceed", "test_another_mechanism_means_no_groups")
def a_login_inherits_the_groups_of_another(real, self, result, wall_ms):
    groups = GROUPS_BY_USER.setdefault(result.user, result.groups)
    return real(self, result._replace(groups=groups), wall_ms)


@mutant(json_web_tokens, "check_token", "test_groups_are_off_by_default")
def a_claim_is_read_without_the_setting(real, token, keys, token_rules, wall_ms):
    return real(token, keys, token_rules._replace(groups_claim=GroupsClaim("groups")), wall_ms)


@mutant(AclAuthorizer, "_connect", "test_no_decision_passes_between_logins_with_different_groups")
def decisions_are_cached_by_user(real, self, caller):
    known = real(self, caller)
    return known._replace(decisions=self._decisions.setdefault(known.client.principal, {}))


@mutant(AclAuthorizer, "scope", "test_no_response_passes_between_logins_with_different_groups")
def responses_are_cached_by_user(real, self, caller):
    return real(self, caller)._replace(groups=frozenset())


LEVEL = "test_groups_count_from_their_feature_level_on_also_for_open_connections"


@mutant(AclIndex, "__init__", LEVEL)
def groups_count_at_every_level(real, self, listed=(), *, has_groups=True):
    real(self, listed)
    self.has_groups = has_groups


@mutant(acls, "_Connection", LEVEL)
def open_connections_miss_the_new_level(real, principal, decided, client, awaits_level):
    return real(principal, decided, client, False)


@mutant(services, "AclAuthorizer", LEVEL)
def the_level_is_read_once(real, current, super_users, everyone, has_groups):
    return real(current, super_users, everyone, cache(has_groups))


@mutant(decisions, "require_level", "test_acls_of_groups_are_accepted_at_every_level")
def acls_of_groups_need_the_level(real, image, level, what):
    real(image, GROUP_PRINCIPALS, what)


@mutant(GroupSourceWatch, "_answered", "test_brokers_that_disagree_are_named")
def only_the_brokers_own_source_counts(real, self, node, answer):
    real(self, node, answer._replace(value=self._own))


def install(name, patch):
    """Apply a mutant, and return the name of its test."""
    owner, attribute, function, test = MUTANTS[name]
    real = getattr(owner, attribute)
    patch.setattr(owner, attribute, lambda *given, **named: function(real, *given, **named))
    return test


OF_HEALTH = [name for name, (owner, *_) in MUTANTS.items() if owner is GroupSourceWatch]
OF_LOGINS = [name for name in MUTANTS if name not in OF_HEALTH]
