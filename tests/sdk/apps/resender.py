"""As a program, submits "u" with another input, retries "t" and submits it again. See test_resending.py."""

import os
import sys
from pathlib import Path

import holdfast

app = holdfast.App()


@app.task
def second_time(ctx, _input):
    marker = Path(os.environ["D"], "failed")
    if not marker.exists():
        marker.touch()
        raise holdfast.Fail("the first run")
    return "done"


if __name__ == "__main__":
    with holdfast.Client() as client:
        retried = client.retry("t")
        other = client.submit("second_time", {"n": 2}, task_id="u")
        print("sent", flush=True)
        try:
            print(other.result())
        except holdfast.TaskFailed as error:
            print(error.status)
        print(retried.result())
        print("resending", file=sys.stderr)
        print(client.submit(second_time, task_id="t").result())
