"""The Redis vector store of llama-index on the server at the address in the first argument."""

import sys

from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import MetadataFilter, MetadataFilters, VectorStoreQuery
from llama_index.vector_stores.redis import RedisVectorStore
from made_up import DIMENSIONS, TEXTS, embed, over_a_failover
from redisvl.schema import IndexSchema


def vector_store():
    fields = [{"name": name, "type": kind} for name, kind in dict(id="tag", doc_id="tag", text="text", year="numeric").items()]
    fields.append({"name": "vector", "type": "vector", "attrs": {"dims": DIMENSIONS, "algorithm": "hnsw"}})
    schema = IndexSchema.from_dict({"index": {"name": "llama", "prefix": "llama"}, "fields": fields})
    store = RedisVectorStore(schema=schema, redis_url=sys.argv[1])
    for year, text in enumerate(TEXTS):
        source = {NodeRelationship.SOURCE: RelatedNodeInfo(node_id=f"doc-{year}")}
        store.add([TextNode(text=text, embedding=embed(text), metadata={"year": year}, relationships=source)])
    yield

    def texts(**options):
        return [node.text for node in store.query(VectorStoreQuery(embed("cats sleep"), 4, **options)).nodes]

    assert texts()[0] == TEXTS[2] and sorted(texts()) == sorted(TEXTS)
    assert texts(filters=MetadataFilters(filters=[MetadataFilter(key="year", value=2, operator=">")])) == [TEXTS[3]]
    store.delete("doc-2")
    assert sorted(texts()) == sorted(TEXTS[:2] + TEXTS[3:])


over_a_failover([vector_store()])
