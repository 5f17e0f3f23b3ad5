"""What the tasks of the applications "jobs" do, in a test runner and on pods."""

# The outcome and the notes of each task, whose ID is its name.
EXPECTED = {
    "deliver": ("failed", ["1 false", "2 false", "3 true"]),
    "deliver_step": ("failed", ["1 false", "2 false", "3 true"]),
    "flaky": ("done", list("012")),
    "flaky_steps": ("failed", list("012012")),
    "heartbeat": ("done", []),
    "stop_step": ("cancelled", ["began", "stopped", "cleaned"]),
    "stop_children": ("deadline_exceeded cancelled cancelled", []),
    "stop_hooked": ("done", ["cancelled"]),
    "report": ("unscheduled", []),
    "boss": ("cancelled terminal missing", []),
}
