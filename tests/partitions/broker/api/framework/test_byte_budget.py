from partitions.broker.api import ByteBudget


def test_a_budget_wakes_who_waits_when_there_is_space() -> None:
    budget = ByteBudget(10)
    woken: list[str] = []
    budget.take(25)
    assert budget.available("a") == -15
    budget.watch(lambda: woken.append("a"))
    forget = budget.watch(lambda: woken.append("b"))
    forget()
    budget.release(15)
    assert woken == [], "a full budget has no space"
    budget.release(1)
    assert woken == ["a"]
    budget.release(1)
    assert woken == ["a"], "once"


def test_small_items_overdraw_a_budget_but_never_fill_it() -> None:
    budget = ByteBudget(160)
    for address, used in (("a", 95), ("b", 190), ("c", 190)):
        for _ in range(200):
            if budget.can_overdraw(1, address):
                budget.take(1, address)
        assert budget.used == used
        assert not budget.is_full(address)
