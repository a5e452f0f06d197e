-- What the rewriter touches. language.txt is what Lua 5.2.4 prints: lua5.2 language.lua
local function two() return 1, 2 end
do local a, b = 1, 2; a, b = b, a; print("swap", a, b) end
do local t, i = {}, 1; i, t[i] = 2, "x"; t.a, t.b, t.c = two(); print("targets", i, t[1], t[2], t.a, t.b, t.c) end
do
  local function last(a, b) b = (string.rep(b, a)); b = b and "<" .. b or a; return b end
  print("parameter", last(2, "x"))
  local n = 3; n = -n + n * (n - 1); n = n > 2 and {n} or n; print("own value", n[1])
end
print("tables", #{two()}, #{(two())}, #{two(), two()}, #{1, x = two()}, #{[1] = 1, [2] = 2}, ({x = 1, 5, two()})[3])
print("fifty", load("return #{" .. ("0,"):rep(50) .. "...}")(1, 2), load("return #{" .. ("0,"):rep(50) .. "x=1}")())
do
  local t, n = {[1e9] = 1, [20240101] = 2, [0] = 4, [-1] = 8, [1.5] = 16, [70000] = 32}, 0
  for _, v in pairs(t) do n = n + v end
  print("sparse", n, t[1e9], t[20240101])
end
do
  local n = 0
  local function add() n = n + 1 end
  pcall(error); pcall(function() add(); local _ = nil + 1 end); add()
  print("after an error", n)
  local kept
  xpcall(function(x) kept = function() return x end; error("e") end, type, 7)
  print("closure of a failed call", kept())
end
print("pcall", pcall(error, "50%d", 0)); print(select(2, pcall(error, {code = 3})).code, pcall(two))
print(pcall(function() error("here") end)); print(xpcall(error, string.upper, "up"))
do
  local function strict() error("caller", 2) end
  print(pcall(function() strict() end))
end
do
  local function fact(n) return n < 2 and 1 or n * fact(n - 1) end
  local type = function(v) return "a " .. type(v) end
  print("local functions", fact(5), type(1))
  local arg = "mine"
  print("arg", (function(...) return arg, select("#", ...), (...) end)(1, nil))
end
do
  local fs = {}
  for i = 1, 3 do fs[i] = function() i = i + 10; return i end end
  print("closures", fs[1](), fs[1](), fs[3]())
  for i = 1, 3 do local x = i; fs[i] = function() return x end; if i == 2 then break end end
  local a, b, c, d, e, f = 0, 0, 0, 0, 0, 0
  print("break", fs[1](), fs[2]())
end
do
  local fs = {}
  for i = 1, 2 do
    do local x = i; fs[i] = function() return x end; if i == 1 then goto continue end end
    ::continue::
  end
  local a, b, c, d, e, f = 0, 0, 0, 0, 0, 0
  print("goto", fs[1](), fs[2]())
  repeat local done = true until done
  for i = "1", "2" do io.write(i, " ") end
  for k in next, {x = 1} do print(k) end
end
do
  local n, kept = 0
  local function add() n = n + 1 end
  for _ in pairs{1} do if add then local x = "kept"; kept = function() return x end; break end end
  for i = 1, 3 do if i == 2 then goto continue end; add(); ::continue:: end
  ::again:: add(); if n < 5 then goto again end
  print("jumps", n, kept())
  for _ in pairs{1, 2} do if false then n = 0 end; add() end
  while false or n < 9 do add() end
  print("jumps to jumps", n)
end
do
  local log = {}
  local o = setmetatable({}, {
    __newindex = function(t, k, v) rawset(t, k, v); log[#log + 1] = k end,
    __concat = function(a, b) return type(a) .. "+" .. type(b) end,
    __add = function() return "sum" end, __len = function() return 9 end, __tostring = function() return "object" end,
  })
  o.a = 1; o.a = 2
  function o:get() return self.a end
  print("metatables", table.concat(log, ","), o:get(), "a" .. "b" .. o, o .. 1 .. 2, "1" + o, #o, o)
  setmetatable({}, {__newindex = log}).z = 1; print(log.z)
end
do
  local s = ("x"):rep(300) .. "a"
  local b, c = s .. "b", s .. "c"
  print("growing", s:sub(300), b:sub(300), c:sub(300), #(c .. c), two() .. two())
end
do local print, _ENV = print, {x = 5}; y = x; print("_ENV", y, _ENV.y, string) end
print("load", load("return x", "n", "t", {x = 4})(), (load("x =")), loadstring("return ...")(1), _VERSION)
print("numbers", 10 / 2, 0.1 + 0.2, 1 / 3, 1e100, 0010, 0xff, 1e999, -1 / 0, 1234567.5, -7 % 3, 1700000000123 .. "")
print("texts as numbers", "025" + 0, -"010", "0x10" * "2", " 1e2 " / 4, math.floor("010"), "7" % 4)
print("escapes", "\x41\x301", '\\x41\'', [[\x41]], "a\z
      1") -- it's "\x41"
print(pcall(function() error("line") end))
