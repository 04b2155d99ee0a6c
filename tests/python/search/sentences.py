"""Sentences of the Python language reference, embedded by all-MiniLM-L6-v2, on the servers at the addresses in the arguments."""

import re
import sys
from pydoc_data.topics import topics

import numpy
import onnxruntime
import redis
from huggingface_hub import hf_hub_download
from redisvl.extensions.llmcache import SemanticCache
from redisvl.utils.vectorize import CustomTextVectorizer
from tokenizers import Tokenizer


def embeddings(sentences):
    try:
        vocabulary = hf_hub_download("sentence-transformers/all-MiniLM-L6-v2", "tokenizer.json")
        # The same weights in ONNX form, which needs no PyTorch.
        weights = hf_hub_download("Xenova/all-MiniLM-L6-v2", "onnx/model.onnx")
    except OSError as error:
        print(f"the model cannot be downloaded: {error}")
        # The test that runs this script then counts as skipped.
        sys.exit(77)
    tokenizer, options = Tokenizer.from_file(vocabulary).compile(), onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    model = onnxruntime.InferenceSession(weights, options)
    for sentence in sentences:
        ids = numpy.array([[token for token in tokenizer.encode(sentence).ids if token != 0]], "int64")
        inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
        mean = model.run(None, inputs)[0][0].mean(axis=0)
        yield mean / numpy.linalg.norm(mean)


parts = re.split(r"(?<=[.:;])\s+|\n\n", "\n\n".join(topics.values()))
parts = {" ".join(re.findall("[a-z]+", part.lower())) for part in parts}
SENTENCES = sorted(part for part in parts if 4 <= len(part.split()) <= 30)[:2500]
VECTORS = dict(zip(SENTENCES, embeddings(SENTENCES), strict=True))
ASKED = SENTENCES[::20]
STORED = [sentence for sentence in SENTENCES if sentence not in ASKED]
MATRIX = numpy.array([VECTORS[sentence] for sentence in STORED])
assert len(STORED) > 1500, len(STORED)


def check(url):
    client = redis.Redis.from_url(url)
    vector = "6 TYPE FLOAT32 DIM 384 DISTANCE_METRIC COSINE"
    schema = f"third TAG v AS flat VECTOR FLAT {vector} v AS graph VECTOR HNSW {vector}"
    client.execute_command(*f"FT.CREATE i PREFIX 1 s: SCHEMA {schema}".split())
    vectorizer = CustomTextVectorizer(embed=lambda text: VECTORS.get(text, MATRIX[0]).tolist())
    cache = SemanticCache("cache", distance_threshold=0.25, vectorizer=vectorizer, redis_client=client)
    for number, sentence in enumerate(STORED):
        client.hset(f"s:{number}", mapping={"third": number % 3, "v": VECTORS[sentence].tobytes()})
        cache.store(sentence, str(number))
    found, cached = {10: 0, 40: 0}, 0
    for sentence in ASKED:
        distances = 1 - MATRIX @ VECTORS[sentence]
        exact = distances.argsort().tolist()
        options = ["NOCONTENT", "DIALECT", 2, "PARAMS", 2, "v", VECTORS[sentence].tobytes()]

        def search(query, options=options):
            return {int(key[2:]) for key in client.execute_command("FT.SEARCH", "i", query, *options)[1:]}

        assert search("@third:{1}=>[KNN 10 @flat $v]") == set([number for number in exact if number % 3 == 1][:10])
        answers = [int(hit["response"]) for hit in cache.check(sentence)]
        assert answers == [number for number in exact[:1] if distances[number] <= 0.25], sentence
        cached += len(answers)
        for effort in found:
            found[effort] += len(search(f"*=>[KNN 10 @graph $v EF_RUNTIME {effort}]") & set(exact[:10]))
    recall = {effort: round(count / len(ASKED) / 10, 3) for effort, count in found.items()}
    print(f"{len(STORED)} sentences, {cached} of {len(ASKED)} questions cached, recall by EF_RUNTIME {recall}")
    assert 0 < cached < len(ASKED) and recall[40] >= 0.95


for address in sys.argv[1:]:
    check(address)
