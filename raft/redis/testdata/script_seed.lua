local t = cjson.decode('{"a":[1,2.5,null],"b":"x"}')
for i, v in ipairs(redis.call('lrange', KEYS[1], 0, -1)) do t[v] = i % 3 end
local function f(n, ...) if n < 1 then return select('#', ...) end return f(n - 1, n, ...) end
local names = setmetatable({}, {__index = function(_, k) return k end})
for k in pairs(t) do table.insert(names, (string.gsub(k, '(%a+)%d-', '<%1>'))) end
table.sort(names, function(a, b) return a > b end)
local step = coroutine.wrap(function() while true do coroutine.yield(math.random(9)) end end)
redis.pcall('hset', KEYS[2], string.format('%5.2f %q', step(), ARGV[1]), struct.pack('>I2s', 7, 'x'))
return {f(5), table.concat(names, ','), cmsgpack.unpack(cmsgpack.pack(t.a)), bit.bxor(5, 3), pcall(error, {})}
