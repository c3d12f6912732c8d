-- Writes and checks collections of every type for scripts/checks/upgrade. Their elements are consecutive numbers.
-- `large` has all numbers, `small` the last few and stays inline, and `copy` has those at the time of the copy.
--   add COUNT    adds numbers, and returns the last
--   copy         copies `large`
--   check COUNT  fails unless at least so many were added and each collection has its own; returns how many were added
local SMALL_COUNT = 5
local KINDS = {'hash', 'list', 'set', 'zset', 'stream'}

local function add(name, number)
    redis.call('hset', name .. ':hash', number, number)
    redis.call('rpush', name .. ':list', number)
    redis.call('sadd', name .. ':set', number)
    redis.call('zadd', name .. ':zset', number, number)
    redis.call('xadd', name .. ':stream', number, 'number', number)
end

local function remove_first(name, number)
    redis.call('hdel', name .. ':hash', number)
    redis.call('lpop', name .. ':list')
    redis.call('srem', name .. ':set', number)
    redis.call('zpopmin', name .. ':zset')
    redis.call('xdel', name .. ':stream', number)
end

-- The numbers of a collection. Those of a type without an order are sorted.
local function numbers_of(name, kind)
    local key = name .. ':' .. kind
    local reads = {
        hash = {'hvals', key},
        list = {'lrange', key, 0, -1},
        set = {'smembers', key},
        zset = {'zrange', key, 0, -1},
        stream = {'xrange', key, '-', '+'},
    }
    local numbers = redis.call(unpack(reads[kind]))
    for at, element in ipairs(numbers) do
        numbers[at] = tonumber(kind == 'stream' and element[2][2] or element)
    end
    if kind == 'hash' or kind == 'set' then
        table.sort(numbers)
    end
    return numbers
end

local function check(name, first, last)
    for _, kind in ipairs(KINDS) do
        local numbers = numbers_of(name, kind)
        assert(#numbers == last - first + 1, name .. ':' .. kind .. ' has ' .. #numbers .. ' elements')
        for at, number in ipairs(numbers) do
            assert(number == first + at - 1, name .. ':' .. kind .. ' lacks ' .. first + at - 1)
        end
    end
    assert(redis.call('zrank', name .. ':zset', last) == last - first, name .. ':zset has a wrong rank')
end

if ARGV[1] == 'add' then
    for _ = 1, tonumber(ARGV[2]) do
        local number = redis.call('incr', 'added')
        add('large', number)
        add('small', number)
        if number > SMALL_COUNT then
            remove_first('small', number - SMALL_COUNT)
        end
    end
elseif ARGV[1] == 'copy' then
    redis.call('copy', 'added', 'copied')
    for _, kind in ipairs(KINDS) do
        redis.call('copy', 'large:' .. kind, 'copy:' .. kind)
    end
else
    local added = tonumber(redis.call('get', 'added'))
    assert(added >= tonumber(ARGV[2]), 'an acknowledged write is lost')
    check('large', 1, added)
    check('small', added - SMALL_COUNT + 1, added)
    check('copy', 1, tonumber(redis.call('get', 'copied')))
end
return redis.call('get', 'added')
