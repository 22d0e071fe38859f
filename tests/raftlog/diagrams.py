"""Draws a state machine's table for the docs."""


def diagram(first, transitions) -> str:
    """A Mermaid state diagram, from the first state and the next state by (state, event)."""
    lines = ["stateDiagram-v2", f"    [*] --> {first.name}"]
    for (state, event), after in transitions.items():
        lines.append(f"    {state.name} --> {after.name}: {event.name}")
    return "\n".join(lines) + "\n"
