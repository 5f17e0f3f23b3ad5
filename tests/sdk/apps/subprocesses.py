"""Steps that run a program in another process group, and one that starts a server."""

import os
import shlex
import subprocess

import holdfast

app = holdfast.App()
PROGRAM = ["sh", f"{os.environ['D']}/program.sh"]
SERVER = "setsid sleep 600 >/dev/null 2>&1 & echo $!"


def run(name):
    if name == "session":
        return subprocess.check_output([*PROGRAM, name], start_new_session=True, text=True)
    if name == "shell":  # the timeout kills only the shell
        line = f"{shlex.join([*PROGRAM, name])} >{os.environ['D']}/shell.out; cat {os.environ['D']}/shell.out"
        subprocess.run("sleep 600 & echo $! >>$D/background.pids", shell=True, check=True)
        return subprocess.check_output(line, shell=True, timeout=2, text=True)
    return subprocess.check_output(["timeout", "600", *PROGRAM, name], text=True)


@app.task
async def work(ctx, input):
    retry = holdfast.Retry(attempts=2, delay="10ms")
    return (await ctx.step("run", run, ctx.task_id, timeout=input["timeout"], retry=retry)).strip()


@app.task
def daemon(ctx):
    return int(subprocess.check_output(SERVER, shell=True))


@app.task
def helper(ctx):
    return subprocess.Popen(["sleep", "600"], process_group=0).pid
