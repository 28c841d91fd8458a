"""The Lua of forward authentication. It follows the main script, and the definitions of RELAY and QUESTIONS."""

ACTIONS = r"""
-- Less than a buffer: before HAProxy 3.2, a socket of Lua stalls once its buffer has been full.
local MAX_ANSWER_BYTES = 32000

local function set_of(words)
  local set = {}
  for word in words:gmatch("%S+") do set[word] = true end
  return set
end

-- These concern one connection, and are never copied to another.
local HOP_HEADERS = set_of("connection keep-alive te trailer upgrade expect content-length transfer-encoding")
-- Some services would believe these rather than the proxy's description of the request.
local RIVAL_HEADERS = set_of("x-original-url x-original-uri x-original-method")

-- Many applications read Remote_User and Remote.User as Remote-User.
local function plain(name)
  return (name:lower():gsub("%W", "-"))
end

local function is_among(name, patterns)
  local spelling = plain(name)
  if HOP_HEADERS[spelling] or spelling == "host" then return false end
  for _, pattern in ipairs(patterns) do
    if spelling:find(pattern) then return true end
  end
  return false
end

local function request_text(txn, question, headers, target)
  local own = {}
  for _, name in ipairs({"x-forwarded-for", "x-forwarded-proto", "x-forwarded-port", "x-real-ip", "x-request-id"}) do
    own[name] = txn.sf:req_fhdr(name)
  end
  for name, value in pairs(question.set_headers) do
    if not HOP_HEADERS[name] then own[name] = value end
  end
  own["x-forwarded-host"] = own["x-forwarded-host"] or txn.sf:req_fhdr("host")
  own["x-forwarded-method"] = txn.sf:method()
  own["x-forwarded-uri"] = txn.sf:pathq()
  local lines = {"GET " .. target .. " HTTP/1.1", "connection: close"}
  for name, value in pairs(own) do
    if value ~= "" then lines[#lines + 1] = name .. ": " .. value end
  end
  for name, values in pairs(headers) do
    local is_reserved = own[name] or own[plain(name)] or RIVAL_HEADERS[plain(name)]
    if not is_reserved and is_among(name, question.request_headers) then
      for index = 0, #values do lines[#lines + 1] = name .. ": " .. values[index] end
    end
  end
  return table.concat(lines, "\r\n") .. "\r\n\r\n"
end

-- The relay has checked the answer's syntax. Returns nil if it breaks off.
local function read_head(socket)
  local status = tonumber((socket:receive("*l") or ""):match("^HTTP/%S+ (%d%d%d)") or "")
  if not status then return nil end
  local answer = {status = status, headers = {}, size = 0}
  local line = socket:receive("*l")
  while line ~= "" do
    local name, value = (line or ""):match("^([^:]+): ?(.*)")
    if not name then return nil end
    table.insert(answer.headers, {name = name:lower(), value = value})
    answer.size = answer.size + #line + 2
    answer.is_chunked = answer.is_chunked or name:lower() == "transfer-encoding"
    line = socket:receive("*l")
  end
  return answer
end

-- A body that is too long is left out.
local function read_body(socket, answer)
  local room = math.max(MAX_ANSWER_BYTES - answer.size, 1)
  local text = socket:receive(room) or ""
  if #text == room then return "" end
  if not answer.is_chunked then return text end
  local chunks = {}
  local digits, start = text:match("^(%x+)\r\n()")
  while digits do
    local after = start + tonumber(digits, 16)
    chunks[#chunks + 1] = text:sub(start, after - 1)
    digits, start = text:match("^\r\n(%x+)\r\n()", after)
  end
  return table.concat(chunks)
end

local function ask_relay(text, deadline, wants_body)
  local socket = core.tcp()
  socket:settimeout(math.max(deadline - now(), 0) + 1) -- the relay's own timeout gives the better answer
  if not socket:connect(RELAY) then return nil end
  socket:send(text)
  local answer = read_head(socket)
  while answer and answer.status < 200 do
    answer = now() < deadline and read_head(socket)
  end
  if answer and (wants_body or answer.status >= 300) then answer.body = read_body(socket, answer) end
  socket:close()
  return answer
end

local function escaped(text)
  return (text:gsub("[^%w._~-]", function(character) return ("%%%02X"):format(character:byte()) end))
end

-- Returns nil if the refusal stays as it is.
local function sign_in_page(txn, question, headers, refusal, deadline)
  local status = question.sign_in_statuses[refusal.status]
  if not status then return nil end
  local url = txn.sf:req_fhdr("x-forwarded-proto") .. "://" .. txn.sf:req_fhdr("host") .. txn.sf:pathq()
  local target = question.sign_in_page:gsub("{(%a+)}", {url = escaped(url), status = status})
  local page = ask_relay(request_text(txn, question, headers, target), deadline, true)
  if page then page.status = status end
  return page
end

local function wait_for_task(txn, question)
  local deadline = now() + question.hold_ms / 1000
  while txn.c:nbsrv(question.backend) == 0 and txn.sf:stopping() == "0" and now() < deadline do
    core.msleep(100)
  end
end

local function admit(txn, question, headers, answer)
  for name in pairs(headers) do
    if is_among(name, question.identity_headers) then txn.http:req_del_header(name) end
  end
  for _, header in ipairs(answer.headers) do
    if is_among(header.name, question.identity_headers) then
      local count = txn.f:req_fhdr_cnt(header.name)
      txn.http:req_add_header(header.name, header.value)
      if txn.f:req_fhdr_cnt(header.name) == count then return end -- it has no room, which HAProxy does not report
    end
    local variable = header.name == "set-cookie" and question.cookies[header.value:match("^[^=]*")]
    if variable then txn:set_var(variable, header.value) end
  end
  txn:set_var("req.auth", "admitted")
end

-- Sets req.auth to "admitted" or "refused" if the service answers.
core.register_action("ask_service", {"http-req"}, function(txn, route)
  local question = QUESTIONS[route]
  local headers = txn.http:req_get_headers()
  local text = request_text(txn, question, headers, question.target)
  wait_for_task(txn, question)
  local deadline = now() + question.timeout_ms / 1000
  local answer = ask_relay(text, deadline)
  if (not answer or answer.status == 502) and now() < deadline then
    answer = ask_relay(text, deadline) -- the task may just have closed an idle connection
  end
  if not answer then return end
  if answer.status < 300 then return admit(txn, question, headers, answer) end
  txn:set_priv(sign_in_page(txn, question, headers, answer, deadline) or answer)
  txn:set_var("req.auth", "refused")
end, 1)

-- Answers in place of the route's tasks.
core.register_service("pass_refusal", "http", function(applet)
  local answer = applet:get_priv()
  applet:set_status(answer.status)
  for _, header in ipairs(answer.headers) do
    if not HOP_HEADERS[header.name] then applet:add_header(header.name, header.value) end
  end
  applet:add_header("content-length", tostring(#answer.body))
  applet:start_response()
  if answer.body ~= "" then applet:send(answer.body) end
end)
"""
