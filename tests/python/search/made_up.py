"""Made-up embeddings, and the pause in which the test kills the primary."""

import zlib

DIMENSIONS = 64
TEXTS = ["red apples grow on trees", "fast cars need fuel", "cats sleep all day", "the sea is deep and cold"]


def embed(text, **_):
    """Texts with the same words get the same vector."""
    vector = [0.0] * DIMENSIONS
    for word in text.lower().split():
        vector[zlib.crc32(word.encode()) % DIMENSIONS] += 1.0
    return vector


def over_a_failover(scenarios):
    """Each scenario is a generator that writes, yields, and then searches."""
    for scenario in scenarios:
        next(scenario)
    input("written\n")
    for scenario in scenarios:
        assert list(scenario) == []
    print("found")
