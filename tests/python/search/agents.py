"""redisvl, LangGraph, langchain-redis and redis-om on the server at the address in the first argument."""

import operator
import sys
from typing import Annotated, TypedDict

import numpy
import redis
import redis_om
from langchain_core.embeddings import Embeddings
from langchain_core.outputs import Generation
from langchain_redis import RedisChatMessageHistory, RedisSemanticCache, RedisVectorStore
from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from made_up import DIMENSIONS, TEXTS, embed, over_a_failover
from redisvl import query
from redisvl.extensions.cache.llm import SemanticCache
from redisvl.extensions.message_history import SemanticMessageHistory
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.index import SearchIndex
from redisvl.query.filter import Geo, GeoRadius, Num, Tag, Text
from redisvl.utils.vectorize import CustomVectorizer

URL = sys.argv[1]
VECTORIZER = CustomVectorizer(embed=embed, embed_many=lambda texts, **_: [embed(text) for text in texts])


class WordEmbeddings(Embeddings):
    def embed_documents(self, texts):
        return [embed(text) for text in texts]

    def embed_query(self, text):
        return embed(text)


def search_index(storage, algorithm, dtype):
    fields = [{"name": name, "type": kind} for name, kind in dict(user="tag", job="text", age="numeric", at="geo").items()]
    fields.append({"name": "v", "type": "vector", "attrs": dict(dims=DIMENSIONS, algorithm=algorithm, datatype=dtype)})
    schema = {"index": {"name": storage, "prefix": storage, "storage_type": storage}, "fields": fields}
    index = SearchIndex.from_dict(schema, redis_url=URL)
    index.create()
    pack = list if storage == "json" else lambda vector: numpy.array(vector, dtype).tobytes()
    index.load([dict(user=f"u {n}@x", job=text, age=n, at=f"{n},2", v=pack(embed(text))) for n, text in enumerate(TEXTS)])
    yield
    index = SearchIndex.from_existing(storage, redis_url=URL)

    def ages(kind, *arguments, **options):
        return [int(hit["age"]) for hit in index.query(kind(*arguments, return_fields=["age"], **options))]

    cats = embed("cats sleep")
    assert ages(query.VectorQuery, cats, "v", num_results=1, dtype=dtype) == [2]
    assert ages(query.VectorQuery, cats, "v", filter_expression=Tag("user") == "u 1@x", dtype=dtype) == [1]
    assert ages(query.VectorRangeQuery, cats, "v", distance_threshold=0.35, dtype=dtype) == [2]
    assert ages(query.FilterQuery, (Num("age") > 2) | (Text("job") % "app*"), sort_by="age") == [0, 3]
    assert ages(query.FilterQuery, Geo("at") == GeoRadius(1, 2, 50, "km")) == [1]
    assert ages(query.TextQuery, "a car", "job", stopwords=None) == [1]
    for hybrid in (query.AggregateHybridQuery, query.HybridQuery):
        assert sorted(ages(hybrid, "fuel", "job", cats, "v", stopwords=None, dtype=dtype)[:2]) == [1, 2]
    assert ages(query.MultiVectorQuery, [query.Vector(vector=cats, field_name="v", dtype=dtype)])[0] == 2
    assert index.query(query.CountQuery(Tag("user") != "u 1@x")) == 3
    assert index.clear() == 4
    index.delete()
    assert not index.exists()


def extensions():
    common = dict(vectorizer=VECTORIZER, redis_url=URL)
    cache = SemanticCache("cache", distance_threshold=0.2, ttl=600, **common)
    cache.store(TEXTS[0], "they do")
    routes = [Route(name=text.split()[1], references=[text], distance_threshold=0.4) for text in TEXTS]
    router = SemanticRouter("router", routes, **common)
    history = SemanticMessageHistory("history", session_tag="one", **common)
    for text in TEXTS:
        history.add_message({"role": "user", "content": text})
    yield
    assert [hit["response"] for hit in cache.check("apples grow on trees")] == ["they do"]
    assert cache.check(TEXTS[1]) == []
    assert (router("cars need fuel").name, router("nothing alike").name) == ("cars", None)
    assert history.get_recent(top_k=2, as_text=True) == TEXTS[2:]
    assert history.get_relevant("cats sleep all night", as_text=True) == [TEXTS[2]]


class Steps(TypedDict):
    steps: Annotated[list, operator.add]


def langgraph():
    indexed = {"dims": DIMENSIONS, "embed": WordEmbeddings(), "fields": ["text"]}
    with RedisSaver.from_conn_string(URL) as saver, RedisStore.from_conn_string(URL, index=indexed) as store:
        saver.setup()
        store.setup()
        builder = StateGraph(Steps).add_node("count", lambda state: {"steps": [len(state["steps"])]})
        graph = builder.add_edge(START, "count").compile(checkpointer=saver)
        thread = {"configurable": {"thread_id": "t-1"}}
        graph.invoke({"steps": ["first"]}, thread)
        for number, text in enumerate(TEXTS):
            store.put(("users", str(number % 2)), f"k{number}", {"text": text})
        yield
        assert graph.invoke({"steps": ["second"]}, thread)["steps"] == ["first", 1, "second", 3]
        assert [state.metadata["step"] for state in graph.get_state_history(thread)] == [4, 3, 2, 1, 0, -1]
        saver.delete_thread("t-1")
        assert list(saver.list(thread)) == []
        assert store.get(("users", "1"), "k3").value == {"text": TEXTS[3]}
        assert store.search(("users",), query="cats sleep", limit=1)[0].key == "k2"
        assert sorted(store.list_namespaces(prefix=("users",))) == [("users", "0"), ("users", "1")]
        store.delete(("users", "1"), "k3")
        assert len(store.search(("users",))) == 3


def langchain():
    tags = [{"name": "side", "type": "tag"}]
    store = RedisVectorStore(WordEmbeddings(), index_name="the-chain", redis_url=URL, metadata_schema=tags)
    store.add_texts(TEXTS, [{"side": side} for side in "aaab"])
    history = RedisChatMessageHistory("s-1", redis_url=URL)
    history.add_user_message("hello there")
    history.add_ai_message("good day")
    cache = RedisSemanticCache(WordEmbeddings(), redis_url=URL)
    cache.update(TEXTS[1], "model", [Generation(text="they do")])
    yield
    assert store.similarity_search("fast cars", k=1)[0].page_content == TEXTS[1]
    assert [hit.page_content for hit in store.similarity_search("cars", filter=Tag("side") == "b")] == [TEXTS[3]]
    assert store.max_marginal_relevance_search("cats sleep", k=2)[0].page_content == TEXTS[2]
    assert [message.content for message in history.messages] == ["hello there", "good day"]
    assert [message["content"] for message in history.search_messages("hello")] == ["hello there"]
    assert cache.lookup("cars need fuel", "model")[0].text == "they do"


def object_mapper(base):
    client = redis.Redis.from_url(URL, decode_responses=True)

    class Note(base, index=True):
        name: str = redis_om.Field(index=True)
        rank: int = redis_om.Field(index=True, sortable=True)
        text: str = redis_om.Field(index=True, full_text_search=True)

        class Meta:
            database = client
            model_key_prefix = base.__name__

    redis_om.Migrator(conn=client).run()
    for rank, text in enumerate(TEXTS):
        Note(name=f"note-{rank}", rank=rank, text=text).save()
    yield
    assert Note.find(Note.text % "cat").first().rank == 2
    assert Note.find((Note.name == "note-1") & (Note.rank > 0)).count() == 1
    found = Note.find((Note.rank < 1) | ~(Note.name << ["note-0", "note-1"])).sort_by("-rank").all()
    assert [note.rank for note in found] == [3, 2, 0]


over_a_failover(
    [
        search_index("hash", "flat", "float32"),
        search_index("json", "hnsw", "float16"),
        extensions(),
        langgraph(),
        langchain(),
        object_mapper(redis_om.HashModel),
        object_mapper(redis_om.JsonModel),
    ]
)
