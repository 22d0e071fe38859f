"""What a read says if open transactions have held back records."""

from partitions.clients.tools.admin.open_transactions import held_back_failure


def test_the_failure_counts_what_it_does_not_name():
    failure = held_back_failure({("t", partition): 3 for partition in range(12)})
    assert "t partition 9 from offset 3, and 2 more;" in failure.message
