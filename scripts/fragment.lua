-- Leaves values of every type in sparse spans, for scripts/memcheck. Only one group of keys in
-- three survives. The element sizes cover both the compact and the large encodings.
local GROUPS = 72

local function fill(group, length, width)
    local function call(command, name, ...)
        redis.call(command, group .. name, ...)
    end
    call('JSON.SET', 'json', '$', '{}')
    call('BF.RESERVE', 'bloom', 0.01, 3000)
    for i = 1, length do
        local text = i .. string.rep('x', width)
        call('APPEND', 'string', text)
        call('RPUSH', 'list', text)
        call('SADD', 'set', text)
        call('SADD', 'integers', i)
        call('HSET', 'hash', i, text)
        call('ZADD', 'sorted', i, text)
        call('XADD', 'stream', i, 'field', text)
        call('JSON.SET', 'json', '$.f' .. i, cjson.encode({ text }))
        call('BF.ADD', 'bloom', i)
    end
    call('EXPIRE', 'string', 86400)
    call('HEXPIRE', 'hash', 86400, 'FIELDS', 1, 1)
    redis.call('XGROUP', 'CREATE', group .. 'stream', 'readers', 0)
    redis.call('XREADGROUP', 'GROUP', 'readers', 'one', 'STREAMS', group .. 'stream', '>')
end

for group = 1, GROUPS do
    fill(group, group == 1 and 25 or 1, group % 8 == 0 and 50 or 3000)
end
for _, key in ipairs(redis.call('KEYS', '*')) do
    if key:match('%d+') % 3 ~= 1 then
        redis.call('DEL', key)
    end
end
