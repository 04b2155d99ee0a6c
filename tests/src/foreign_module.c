/* A module of Redis with a data type and a command that Redoubt does not know: FOREIGN.SET key.
 * It declares the few functions that it uses, so it needs no header of Redis. */
#include <stddef.h>
#include <stdint.h>

enum { WRITE = 2 };

typedef int Command(void *context, void **words, int count);

/* Version 1 of RedisModuleTypeMethods. */
struct methods {
    uint64_t version;
    void *(*load)(void *io, int version);
    void (*save)(void *io, void *value);
    void *rewrite, *memory, *digest;
    void (*release)(void *value);
};

static int (*get_api)(const char *name, void *function);
static void *type;
static int value;

static void *api(const char *name) {
    void *function = NULL;
    get_api(name, &function);
    return function;
}

#define CALL(result, name, parameters) ((result(*) parameters)api("RedisModule_" #name))

static void *load(void *io, int version) {
    (void)version;
    CALL(uint64_t, LoadUnsigned, (void *))(io);
    return &value;
}

static void save(void *io, void *stored) {
    (void)stored;
    CALL(void, SaveUnsigned, (void *, uint64_t))(io, 1);
}

static void release(void *stored) { (void)stored; }

static int set(void *context, void **words, int count) {
    if (count != 2) return CALL(int, WrongArity, (void *))(context);
    void *key = CALL(void *, OpenKey, (void *, void *, int))(context, words[1], WRITE);
    CALL(int, ModuleTypeSetValue, (void *, void *, void *))(key, type, &value);
    CALL(void, CloseKey, (void *))(key);
    CALL(int, ReplicateVerbatim, (void *))(context);
    return CALL(int, ReplyWithSimpleString, (void *, const char *))(context, "OK");
}

int RedisModule_OnLoad(void *context) {
    struct methods methods = {.version = 1, .load = load, .save = save, .release = release};
    get_api = ((void **)context)[0];
    CALL(void, SetModuleAttribs, (void *, const char *, int, int))(context, "foreign", 1, 1);
    type = CALL(void *, CreateDataType, (void *, const char *, int, void *))(context, "foreign-1", 0, &methods);
    return CALL(int, CreateCommand, (void *, const char *, Command *, const char *, int, int, int))(
        context, "foreign.set", set, "write", 1, 1, 1);
}
