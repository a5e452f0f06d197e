-- library.txt is what Lua 5.2.4 prints: lua5.2 library.lua
for _, c in ipairs{
  {"a/b/c", "^([^/]+)/(.*)$"}, {"a.b", "."}, {"", ""}, {"abc", "x*"}, {"  x y ", "^%s*(.-)%s*$"}, {"a$b", "a$b"},
  {'{"t":{"u":1}} ', "%b{}"}, {"THE (quick) fox", "%f[%a]%l+"}, {"'a' \"b\"", "(['\"])(.-)%1"}, {"abc", "()b()"},
  {"a]-^", "[]%-^]+"}, {"-12.5e", "[+-]?%d+%.?%d*"}, {"fF0g_!", "(%x+)(%w)(%p+)"}, {"ab12", "%D+"}, {"aaab", "((a)-)b"},
} do
  print(c[2], c[1]:find(c[2])); print("", c[1]:match(c[2], 2)); print("", c[1]:gsub(c[2], "<%0|%1%%>"))
  for a, b in c[1]:gmatch(c[2]) do print("", a, b) end
end
for _, p in ipairs{"[a", "%", "(a", "a.-)", "%1", "%b", "%fa"} do print(p, (pcall(string.match, "a", p))) end
print(("a.b"):find(".", 1, true)); print(("abc"):find("", 10), ("abc"):find("c", -1))
print(("$a $b"):gsub("%$(%a)", {a = 1})); print(("abc"):gsub(".", string.upper, 2))
print(("hello"):sub(2, -2), ("hello"):sub(-99, 99), ("x"):rep(3, ","), ("äB"):lower(), ("ab"):reverse(), ("ab"):byte())
print(string.char(72, 105), ("abc"):len(), ("\255a"):upper():byte(1, -1))
print(("%d|%5.2f|%-5s|%03d|%02X|%c|%g|%e|%%|%.2s|%4s|%s"):format(
  "7", 3.14159, "a", 5, 10, 65, 1 / 3, 12, "xyz", "ä", nil))
print(("%q"):format('a"\\\0001\r'), (pcall(string.format, "%999d", 1)), (pcall(string.format, "%d", "x")))
print(tonumber("1e3"), tonumber("0x1F"), tonumber(" 5\r\n"), tonumber("inf"), tonumber(""), tonumber("-ff", 16))
print(select(-1, 1, 2), select("#"), rawlen{1}, rawequal("a", "a"), next{}, select(2, "a", "b", "c"))

local t = {3, 1, 2}
table.insert(t, 5); table.insert(t, 1, 4); print(table.remove(t, 2), table.remove(t), table.concat(t, ","))
table.sort(t); print(unpack(t))
t[3] = nil; table.sort(t, function(a, b) return a > b end); print(table.pack(1, nil).n, table.unpack(t, 1, 3))

print(bit32.band(0xff, 0x3c, -1), bit32.bor(1, 2), bit32.bxor(5, 1), bit32.bnot(0), bit32.btest(1, 2))
print(bit32.lshift(1, 31), bit32.lshift(1, 32), bit32.rshift(256, 4), bit32.arshift(-16, 2), bit32.rrotate(1, 1))
print(bit32.lrotate(3, 31), bit32.extract(0xabcd, 4, 8), bit32.replace(0xffff, 0, 4, 4), bit32.extract(-1, 0, 32))
print(math.max(1, 3, 2), math.fmod(-7, 3), math.floor(math.log10(1000)), math.log(8, 2), math.huge, math.modf(1.5))
print(math.random(4, 4), math.random(1), math.random() < 1, math.pow(2, 10), math.deg(math.pi), math.frexp(8))

print(os.date("!%Y-%m-%dT%H:%M:%S|%a %b %e|%c|%x|%j %U %W %V %G %u %w %C|%I%p %%", 1704585600 + 3723))
print(os.time(os.date("*t", 1700000000)), os.date("!*t", 86400 * 40).yday, os.time() % 1, os.difftime(5, 3))
package.preload.m = function(name) return {name} end
print(require("m")[1], require("m") == package.loaded.m, require("string") == string, (pcall(require, "none")))
