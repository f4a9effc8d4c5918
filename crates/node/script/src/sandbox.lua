-- Arranges what scripts find. It runs once in each interpreter, before any script, and returns the
-- table of globals.
local native, version = ...
local setmetatable, pairs, _G = setmetatable, pairs, _G

-- The metatable that scripts are shown of every table that they may only read.
local shown = setmetatable({}, {
    __index = {},
    __newindex = native.refuse_write,
    __metatable = false,
    frozen = native.seal,
})

-- Lua 5.1 has no tables that cannot be written to. So scripts get an empty table which finds
-- everything in the one behind it, and refuses what is not there: all writes.
local function freeze(behind)
    return setmetatable({}, {
        __index = behind,
        __newindex = native.refuse_write,
        __metatable = shown,
        frozen = native.seal,
    })
end

-- Each step is a function in Rust, which has no state of its own.
local match_next = string.gmatch
function string.gmatch(text, pattern)
    local from = 0
    local function advance(behind, ...)
        from = behind or 1 / 0
        return ...
    end
    return function()
        return advance(match_next(text, pattern, from))
    end
end
string.gfind = string.gmatch

-- `cjson.new()` gives a library with settings of its own. They are swapped in for each call.
local json, type, unpack, pcall, error = native.libraries.cjson, type, unpack, pcall, error
local function swap_settings(wanted)
    local before = {}
    for name, setting in pairs(json) do
        if name:sub(3, 7) == "code_" then
            before[name] = { setting() }
            setting(unpack(wanted[name] or {}))
        end
    end
    return before
end
local defaults = swap_settings({})
function json.new()
    local library, own = {}, defaults
    local function finish(shared, is_ok, ...)
        own = swap_settings(shared)
        if not is_ok then
            error(..., 0)
        end
        return ...
    end
    for name, field in pairs(json) do
        library[name] = type(field) ~= "function" and field or function(...)
            return finish(swap_settings(own), pcall(field, ...))
        end
    end
    return library
end

-- `getfenv` and `setfenv` are left out: they would reach the real globals through this file's
-- functions.
local globals = setmetatable({}, { __index = native.refuse_missing })
for _, name in ipairs({
    "xpcall", "tostring", "setmetatable", "next", "assert", "tonumber", "rawequal",
    "collectgarbage", "getmetatable", "rawset", "pcall", "type", "select", "unpack", "gcinfo",
    "pairs", "rawget", "loadstring", "ipairs", "_VERSION", "load", "error",
}) do
    globals[name] = _G[name]
end
for _, name in ipairs({ "coroutine", "math", "string", "table" }) do
    globals[name] = freeze(_G[name])
end
for name, library in pairs(native.libraries) do
    globals[name] = freeze(library)
end
globals.os = freeze({ clock = os.clock })

local redis = native.redis
for name, value in pairs({
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
    REDIS_VERSION = "8.8.0", REDIS_VERSION_NUM = 0x00080800,
    VALKEY_VERSION = version, VALKEY_VERSION_NUM = 0x00080000,
    SERVER_NAME = "valkey",
}) do
    redis[name] = value
end
globals.redis = freeze(redis)
globals.server = globals.redis

-- Strings have a metatable in common, through which one script could change what others do
-- (CVE-2025-46818).
getmetatable("").__metatable = shown

globals._G = freeze(globals)

-- A script that reached the real globals all the same would find nothing there.
for name in pairs(_G) do
    _G[name] = nil
end
return globals._G
