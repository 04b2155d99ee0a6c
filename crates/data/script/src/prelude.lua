-- Puts together what scripts and libraries find as their globals. `native` has what is written in Rust; the rest is Lua's own.
local native, lua = ...
local error, next, pcall, setmetatable, tostring, xpcall = lua.error, lua.next, lua.pcall, lua.setmetatable, lua.tostring, lua.xpcall
local collectgarbage, loadstring, type = lua.collectgarbage, lua.loadstring, lua.type
local byte, concat, resume = lua.string.byte, lua.table.concat, lua.coroutine.resume
local lock = native.lock

-- Of tables that have all the names there are.
local complete = lock({
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})

local function resumed(ok, ...)
  if ok then
    return true, ...
  end
  return false, native.seen((...))
end

function lua.coroutine.resume(thread, ...)
  if type(thread) ~= "thread" then
    error("bad argument #1 to 'resume' (coroutine expected)", 2)
  end
  return resumed(resume(thread, ...))
end

lua.math.random, lua.math.randomseed = native.random, native.randomseed
lock(lua.getmetatable(""))

local globals = {
  bit = lock(native.bit),
  cjson = lock(native.cjson),
  cmsgpack = lock(native.cmsgpack),
  coroutine = lock(lua.coroutine),
  math = lock(lua.math),
  os = lock({ clock = os.clock }),
  redis = lock(native.redis),
  string = lock(lua.string),
  struct = lock(native.struct),
  table = lock(lua.table),
}
for _, name in lua.ipairs({
  "_VERSION", "assert", "error", "gcinfo", "getmetatable", "ipairs", "next", "pairs", "rawequal", "rawget", "rawset", "select",
  "setmetatable", "tonumber", "tostring", "type", "unpack",
}) do
  globals[name] = lua[name]
end

local function finish(ok, ...)
  if ok then
    return true, ...
  end
  return false, native.caught((...))
end

function globals.pcall(f, ...)
  return finish(pcall(f, ...))
end

function globals.xpcall(f, handler)
  return finish(xpcall(f, function(problem)
    return handler(native.seen(problem))
  end))
end

function globals.collectgarbage(what, value)
  if what == nil or what == "collect" or what == "count" or what == "step" then
    return collectgarbage(what or "collect", value)
  end
  return 0
end

-- Text only: Lua trusts what was compiled before.
function globals.loadstring(text, name)
  if byte(text, 1) == 27 then
    return nil, "attempt to load chunk with wrong mode"
  end
  return loadstring(text, name)
end

function globals.load(reader, name)
  local parts = {}
  for part in reader do
    if part == "" then
      break
    end
    parts[#parts + 1] = part
  end
  return globals.loadstring(concat(parts), name or "=(load)")
end

-- Functions of libraries find the same, but for KEYS and ARGV. While its library is loaded they find what registers them.
local of_functions, of_libraries = {}, { register_function = native.register_function, log = native.redis.log }
for name, value in next, globals do
  of_functions[name] = value
end
for name, value in next, native.redis do
  if type(value) ~= "function" and not name:find("^REPL_") then
    of_libraries[name] = value
  end
end
of_functions._G = of_functions
lock(setmetatable(of_functions, complete))
of_libraries = lock(setmetatable({ redis = lock(setmetatable(of_libraries, complete)) }, complete))

globals._G, globals.KEYS, globals.ARGV = globals, {}, {}
local give = native.give(lock(setmetatable(globals, complete)))

-- Whichever of the two it is, behind the table that both see.
local present = {}
local seen = lock(setmetatable({}, present))

-- Whether a script has run, and the first value that it returned. `native.failed` has noted why it failed.
local function run(script, keys, args)
  give(keys, args)
  local ok, value = xpcall(script, native.failed)
  return ok, value
end

local function load(library)
  present.__index = of_libraries
  local ok = xpcall(library, native.failed)
  return ok
end

local function call(callback, keys, args)
  present.__index = of_functions
  local ok, value = xpcall(function()
    return callback(keys, args)
  end, native.failed)
  return ok, value
end

return globals, run, seen, load, call
