-- What a library of functions finds while it is loaded.
local register, refuse_missing, refuse_write, seal = ...
local all = redis
local api = setmetatable({ register_function = register }, { __index = refuse_missing })
for _, name in ipairs({
    "log", "LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING", "REDIS_VERSION",
    "REDIS_VERSION_NUM", "VALKEY_VERSION", "VALKEY_VERSION_NUM", "SERVER_NAME",
}) do
    api[name] = all[name]
end
local shown = setmetatable({}, {
    __index = api,
    __newindex = refuse_write,
    __metatable = getmetatable(all),
    frozen = seal,
})
return setmetatable({ redis = shown, server = shown }, { __index = refuse_missing })
