"""The seed that shows each mutant soonest, in its own circumstances; 1 where none is named.

Whatever changes what seeds draw makes others the best. The tests still pass then, minutes later:
`python -m tests.raftlog.sim.mutants --seen` looks for new ones and prints this table.
A mutant that few seeds show gets a script in `../schedules` instead.
"""

SEEN = {
    "believes_a_disk_that_does_not_sync": 3,
    "tries_a_failed_sync_again": 2,
    "records_checkpoints_before_the_files_are_synced": 6,
    "two_leaders_fit_in_a_term": 6,
    "recycles_parts_too_early": 6,
    "installs_a_snapshot_over_newer_entries": 7,
    "pledges_nothing": 6,
    "counts_its_lease_from_the_answer": 13,
    "keeps_its_lease_while_it_hands_over": 21,
    "count_itself_before_sync": 2,
    "cut_to_commit_for_a_new_leader": 2,
    "keep_what_conflicts": 9,
    "commits_an_unverified_tail": 9,
    "never_asks_again": 10,
    "append_while_a_snapshot_is_installed": 7,
    "read_without_a_quorum": 5,
    "tells_commits_beyond_what_matches": 5,
    "tells_no_commits_to_late_followers": 4,
    "counts_votes_of_other_terms": 4,
    "tells_commits_only_once": 4,
    "takes_all_clocks_for_equal": 11,
    "believes_old_acks": 5,
    "counts_votes_of_removed_replicas": 2,
}
