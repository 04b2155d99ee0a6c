"""Celery with its default settings. Arguments and input: see tests/e2e/tests/workers.rs."""

import sys
import time
from pathlib import Path

from celery import Celery
from kombu.transport.redis import QoS
from redis.exceptions import ConnectionError

app = Celery("jobs")


@app.task(name="touch")
def touch(path):
    # The worker is not idle until the acknowledgement is answered. It may send none after it has lost a connection.
    deadline = time.monotonic() + 15
    while not Path(f"{path}.acked").exists() and time.monotonic() < deadline:
        time.sleep(0.01)
    Path(path).touch()


def note(message, suffix, text):
    if message and message.headers.get("task") == touch.name:
        (path,), _, _ = message.decode()
        Path(path + suffix).write_text(text)


def ack(qos, tag, original=QoS.ack):
    message = qos._delivered.get(tag)
    try:
        original(qos, tag)
    finally:
        note(message, ".acked", "")


def append(qos, message, tag, original=QoS.append):
    """Celery records a task that it has popped on a second connection, and drops the task if that one leads to a lost node.

    Such a task has reached a living worker, so it does not count as lost to that node. Celery's behaviour stays as it is.
    """
    try:
        original(qos, message, tag)
    except ConnectionError:
        note(message, "", "dropped by Celery")
        raise


if __name__ == "__main__":
    if sys.argv[1:]:
        QoS.append, QoS.ack = append, ack
        app.conf.broker_url = sys.argv[1]
        app.worker_main(["worker"])
    else:
        for line in sys.stdin:
            url, path = line.rstrip().split(" ", 1)
            with app.connection_for_write(url) as connection:
                touch.apply_async((path,), connection=connection)
