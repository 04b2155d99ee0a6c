"""An application of the torture: tasks of Celery, handed in until standard input ends, and then finished: tasks.py HOST:PORT ...

Each task runs. Celery itself loses a task when the call fails with which a worker takes it from the queue. So whoever waits for long
hands it in again, and no more tasks may need that than calls have failed. Prints what users would complain of ("violated ..."), and at
the end how many tasks are left ("left N ...").

Nobody restarts the worker. Its exit is a violation, unless it is at one of the errors in FATAL, which ends this application's round.
"""

import math
import os
import subprocess
import sys
import threading
import time

from celery import Celery, signals
from kombu.transport import redis as transport

# After this time a task is handed in again, seconds. Celery itself restores what a worker has not acknowledged. On a busy
# machine a worker starts slowly and falls behind, so the time counts only once it is ready and has run the tasks before.
PATIENCE = 30
# A busy worker exits when a write is refused, as it does with Redis, or has an unknown outcome.
FATAL = ("maxmemory", "MISCONF", "NOREPLICAS", "is unknown", "acknowledging: ConnectionError", "acknowledging: TimeoutError")
addresses = [word for word in sys.argv[1:] if ":" in word]
broker = ";".join(f"redis://{address}/0" for address in addresses)
app = Celery("tasks", broker=broker)
app.conf.update(
    task_acks_late=True,
    task_ignore_result=True,
    worker_prefetch_multiplier=1,
    worker_enable_remote_control=False,
    worker_redirect_stdouts=False,
    broker_connection_max_retries=None,
    broker_connection_retry_on_startup=True,
    broker_transport_options={
        "global_keyprefix": "{tasks}:",  # One slot, for clusters.
        "visibility_timeout": 5,
        "socket_timeout": 10,
        "socket_connect_timeout": 2,
    },
    task_publish_retry=False,
)


@app.task(name="note")
def note(number):
    print(f"ran {number}", flush=True)


@signals.worker_ready.connect
def say_ready(**_):
    print("ready", flush=True)


def counted(call):
    """The same call, which says when it fails."""

    def run(*args, **options):
        try:
            return call(*args, **options)
        except transport.Empty:
            raise
        except BaseException:
            print("broke", flush=True)
            raise

    return run


def or_exit(call):
    """The same call, which ends the worker when it fails."""

    def run(*args, **options):
        try:
            return call(*args, **options)
        except Exception as error:
            print(f"Unrecoverable error while acknowledging: {type(error).__name__} {error}", flush=True)
            os._exit(1)

    return run


def end_with_parent():
    sys.stdin.read()
    os._exit(0)


def work():
    threading.Thread(target=end_with_parent, daemon=True).start()
    # These take tasks from the queue.
    transport.Channel._brpop_read = counted(transport.Channel._brpop_read)
    transport.Channel._poll_error = counted(transport.Channel._poll_error)
    # A task whose acknowledgement meets a broken connection keeps its prefetch slot, so the worker never takes another.
    transport.QoS.ack = or_exit(transport.QoS.ack)
    quietly = ["--without-gossip", "--without-mingle", "--without-heartbeat", "--loglevel=CRITICAL"]
    app.worker_main(["worker", "--pool=solo", *quietly])


def main():
    waiting = {}  # By number: when it was handed in, or when a task before it ran.
    ready_since = math.inf
    again, broken, is_open, has_worker = 0, 0, True, True
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    worker = subprocess.Popen([sys.executable, __file__, "worker", *addresses], **pipes, text=True)

    def listen():
        nonlocal broken, ready_since, has_worker
        cause = ""
        for line in worker.stdout:
            word, _, number = line.strip().partition(" ")
            if word == "broke":
                broken += 1
            elif word == "ready":
                ready_since = time.monotonic()
            elif word == "ran":
                waiting.pop(int(number), None)
                waiting.update((task, time.monotonic()) for task in list(waiting) if task > int(number))
            elif "Unrecoverable error" in line or word.startswith("redis.exceptions."):
                cause = line.strip()
        if any(error in cause for error in FATAL):
            print(f"  celery's worker has exited: {cause}", file=sys.stderr)
        elif is_open or waiting:
            print(f"violated celery: the worker has exited: {cause}", flush=True)
        has_worker = False

    def wait_for_end():
        nonlocal is_open
        sys.stdin.read()
        is_open = False

    threading.Thread(target=listen, daemon=True).start()
    ending = threading.Thread(target=wait_for_end, daemon=True)
    ending.start()

    def hand_in(number):
        waiting[number] = time.monotonic()
        try:
            note.apply_async((number,))
            return True
        except Exception:
            # Whether it was accepted is not known: the same again.
            time.sleep(0.05)
            return False

    number = 0
    try:
        while has_worker and (is_open or waiting):
            overdue = time.monotonic() - PATIENCE
            late = [task for task, since in list(waiting.items()) if max(since, ready_since) < overdue]
            for task in late:
                again += 1
                if again > broken:
                    print(f"violated celery: {again} tasks were lost, and {broken} calls of the worker failed", flush=True)
                hand_in(task)
            if is_open:
                number += 1
                while not hand_in(number):
                    pass
                time.sleep(0.02)
            else:
                print(f"left {len(waiting)} of celery: {list(waiting)[:5]}", flush=True)
                time.sleep(0.2)
        ending.join()
        print("left 0", flush=True)
    finally:
        worker.kill()


if __name__ == "__main__":
    work() if "worker" in sys.argv else main()
