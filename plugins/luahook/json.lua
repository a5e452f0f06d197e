-- The built-in module json (RFC 8259).
--
--   json.decode(text)   returns the value of a JSON text
--   json.encode(value)  returns compact JSON, with the keys of objects sorted
--   json.null           stands for null, which a table cannot hold as nil
--   json.array(t)       marks t, or a new table, as an array, so that it is encoded as [] when it is empty
--
-- decode and encode raise an error for invalid input. Use pcall to catch it.

local byte, char, find, format, gsub, match, sub =
  string.byte, string.char, string.find, string.format, string.gsub, string.match, string.sub
local concat, floor, huge, sort = table.concat, math.floor, math.huge, table.sort
local error, getmetatable, next, setmetatable, tonumber, tostring, type =
  error, getmetatable, next, setmetatable, tonumber, tostring, type

-- Each level takes two calls, and the sandbox allows 200 inside a pcall.
local MAX_DEPTH = 64

local null = setmetatable({}, {__tostring = function() return "null" end})
local array_mark = {}

-- Decoding. Each read function takes the position of a value, and returns the value and the position after it.

local function invalid(pos, why)
  error(format("invalid JSON at byte %d: %s", pos, why), 0)
end

-- skip returns the position and the value of the next byte that is not white space. The byte is nil at the end.
local function skip(text, pos)
  local c = byte(text, pos)
  if c and c <= 32 then
    pos = find(text, "[^ \t\r\n]", pos) or #text + 1
    c = byte(text, pos)
  end
  return pos, c
end

local function utf8_char(code)
  if code < 0x80 then
    return char(code)
  elseif code < 0x800 then
    return char(0xC0 + floor(code / 0x40), 0x80 + code % 0x40)
  elseif code < 0x10000 then
    return char(0xE0 + floor(code / 0x1000), 0x80 + floor(code / 0x40) % 0x40, 0x80 + code % 0x40)
  end
  return char(0xF0 + floor(code / 0x40000), 0x80 + floor(code / 0x1000) % 0x40,
    0x80 + floor(code / 0x40) % 0x40, 0x80 + code % 0x40)
end

local UNESCAPED = {['"'] = '"', ["\\"] = "\\", ["/"] = "/", b = "\b", f = "\f", n = "\n", r = "\r", t = "\t"}

local function read_escape(text, pos)
  local simple = UNESCAPED[sub(text, pos + 1, pos + 1)]
  if simple then return simple, pos + 2 end
  local code = tonumber(match(text, "^\\u(%x%x%x%x)", pos) or invalid(pos, "invalid escape sequence"), 16)
  if code < 0xD800 or code > 0xDFFF then return utf8_char(code), pos + 6 end
  local low = code < 0xDC00 and match(text, "^\\u([dD][c-fC-F]%x%x)", pos + 6)
  if not low then return utf8_char(0xFFFD), pos + 6 end -- an unpaired surrogate
  return utf8_char(0x10000 + (code - 0xD800) * 0x400 + tonumber(low, 16) - 0xDC00), pos + 12
end

local function read_string(text, pos)
  local parts, n = nil, 0
  pos = pos + 1
  while true do
    local plain, stop = match(text, '^([^\0-\31"\\]*)()', pos)
    local c = byte(text, stop)
    if c == 34 then -- "
      return parts and concat(parts) .. plain or plain, stop + 1
    elseif c ~= 92 then -- \
      invalid(stop, c and "control character in a string" or "unterminated string")
    end
    parts, n = parts or {}, n + 2
    parts[n - 1] = plain
    parts[n], pos = read_escape(text, stop)
  end
end

local function read_number(text, pos)
  local stop = match(text, "^-?[1-9]%d*()", pos) or match(text, "^-?0()", pos) or invalid(pos, "expected a value")
  stop = match(text, "^%.%d+()", stop) or stop
  stop = match(text, "^[eE][-+]?%d+()", stop) or stop
  local n = tonumber(sub(text, pos, stop - 1))
  if n == huge or n == -huge then invalid(pos, "number out of range") end
  return n, stop
end

local read_value

local function read_array(text, pos, depth)
  local list, n, c = setmetatable({}, array_mark), 0, nil
  pos, c = skip(text, pos + 1)
  if c == 93 then return list, pos + 1 end -- ]
  while true do
    n = n + 1
    list[n], pos = read_value(text, pos, depth)
    pos, c = skip(text, pos)
    if c == 93 then return list, pos + 1 end
    if c ~= 44 then invalid(pos, "expected , or ]") end
    pos = pos + 1
  end
end

local function read_object(text, pos, depth)
  local object, key, c = {}, nil, nil
  pos, c = skip(text, pos + 1)
  if c == 125 then return object, pos + 1 end -- }
  while true do
    if c ~= 34 then invalid(pos, "expected a field name in double quotes") end
    key, pos = read_string(text, pos)
    pos, c = skip(text, pos)
    if c ~= 58 then invalid(pos, "expected :") end
    object[key], pos = read_value(text, pos + 1, depth)
    pos, c = skip(text, pos)
    if c == 125 then return object, pos + 1 end
    if c ~= 44 then invalid(pos, "expected , or }") end
    pos, c = skip(text, pos + 1)
  end
end

function read_value(text, start, depth)
  local pos, c = skip(text, start)
  if c == 34 then
    return read_string(text, pos)
  elseif c == 123 or c == 91 then -- { or [
    if depth == MAX_DEPTH then invalid(pos, "nested more than " .. MAX_DEPTH .. " levels deep") end
    return (c == 123 and read_object or read_array)(text, pos, depth + 1)
  elseif c == 116 and sub(text, pos, pos + 3) == "true" then
    return true, pos + 4
  elseif c == 102 and sub(text, pos, pos + 4) == "false" then
    return false, pos + 5
  elseif c == 110 and sub(text, pos, pos + 3) == "null" then
    return null, pos + 4
  end
  return read_number(text, pos)
end

local function decode(text)
  if type(text) ~= "string" then error("json.decode needs a string, not " .. type(text), 0) end
  local value, pos = read_value(text, sub(text, 1, 3) == "\239\187\191" and 4 or 1, 0) -- skips a byte order mark
  local stop, c = skip(text, pos)
  if c then invalid(stop, "unexpected text after the value") end
  return value
end

-- Encoding.

local function unencodable(what)
  error("cannot encode " .. what .. " as JSON", 0)
end

-- The valid multibyte sequences (RFC 3629, 4).
local UTF8_SEQUENCES = {
  "[\194-\223][\128-\191]",
  "[\225-\236\238\239][\128-\191][\128-\191]", "\224[\160-\191][\128-\191]", "\237[\128-\159][\128-\191]",
  "\240[\144-\191][\128-\191][\128-\191]", "[\241-\243][\128-\191][\128-\191][\128-\191]",
  "\244[\128-\143][\128-\191][\128-\191]",
}

local function is_utf8(s)
  for i = 1, #UTF8_SEQUENCES do
    if not find(s, "[\128-\255]") then return true end
    s = gsub(s, UTF8_SEQUENCES[i], "?")
  end
  return not find(s, "[\128-\255]")
end

local ESCAPED = {['"'] = '\\"', ["\\"] = "\\\\", ["\n"] = "\\n", ["\r"] = "\\r", ["\t"] = "\\t"}

local function escape(c)
  return ESCAPED[c] or format("\\u%04x", byte(c))
end

local function encode_string(s)
  if find(s, '[\0-\31"\\\128-\255]') then
    if not is_utf8(s) then unencodable("a string with invalid UTF-8") end
    s = gsub(s, '[\0-\31"\\]', escape)
  end
  return '"' .. s .. '"'
end

-- encode_number adds digits until the text reads back as the same number.
local function encode_number(n)
  if n ~= n or n == huge or n == -huge then unencodable("NaN or infinity") end
  local text, digits = tostring(n), 14
  while tonumber(text) ~= n do
    digits = digits + 1
    text = format("%." .. digits .. "g", n)
  end
  return text
end

local encode_value

local function encode_table(t, depth)
  local keys, n, strings = {}, 0, 0
  for key in next, t do
    n = n + 1
    keys[n] = key
    if type(key) == "string" then strings = strings + 1 end
  end
  local parts = {}
  if strings == n and (n > 0 or getmetatable(t) ~= array_mark) then
    sort(keys)
    for i = 1, n do
      parts[i] = encode_string(keys[i]) .. ":" .. encode_value(t[keys[i]], depth)
    end
    return "{" .. concat(parts, ",") .. "}"
  end
  for i = 1, n do
    if t[i] == nil then unencodable("a table whose keys are neither all strings nor 1 to n") end
    parts[i] = encode_value(t[i], depth)
  end
  return "[" .. concat(parts, ",") .. "]"
end

function encode_value(value, depth)
  local kind = type(value)
  if kind == "string" then
    return encode_string(value)
  elseif kind == "number" then
    return encode_number(value)
  elseif kind == "boolean" then
    return tostring(value)
  elseif value == nil or value == null then
    return "null"
  elseif kind ~= "table" then
    unencodable("a " .. kind)
  elseif depth == MAX_DEPTH then
    unencodable("a table that contains itself or is nested more than " .. MAX_DEPTH .. " levels deep")
  end
  return encode_table(value, depth + 1)
end

return {
  decode = decode,
  encode = function(value) return encode_value(value, 0) end,
  null = null,
  array = function(t) return setmetatable(t or {}, array_mark) end,
}
