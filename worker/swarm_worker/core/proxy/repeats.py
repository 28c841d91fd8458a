"""Keeps a request that may have reached a task from being sent again. One with a safe method is repeated once.

When a task closes a connection without an answer, HAProxy often sends no 502 (`abort_keep_alive` in its http_ana.c):
2.6 if the client's connection is reused or speaks HTTP/2, later versions if the task's connection is reused. It closes
the client's connection or sends REFUSED_STREAM, and clients take both to mean that nothing was done. No setting turns
that off, but `tcp-response` rules run earlier, once for each attempt, and may answer in its place.
"""

BAD_ANSWER = "The service gave no valid answer."
LATE_ANSWER = "The service did not answer in time."
IS_WHOLE = "{ internal.htx.has_eom }"  # the request has arrived with all of its body

#: For a frontend. HAProxy can repeat only a request that it has whole.
REQUEST_RULES = (
    f"http-request set-var(txn.last_attempt) bool(1) unless {{ method GET HEAD OPTIONS }} {IS_WHOLE}",
    "http-request disable-l7-retry if { var(txn.last_attempt) -m found }",
)

#: For a backend. A rule about `status` waits until the task has answered or the connection has ended.
ANSWER_RULES = (
    "tcp-response inspect-delay 24d",  # `timeout server` ends the wait
    # The first attempt of a safe request is left to HAProxy, which retries. The next one is the last.
    "tcp-response content accept if !{ var(txn.last_attempt) -m found } { bool(1),set-var(txn.last_attempt) -m bool }",
    # 3.2 does not wait for a connection that was reset before these rules first ran.
    "tcp-response content lua.no_answer if { bc_err gt 0 } { lua.has_final_answer -m int 0 }",
    "tcp-response content accept if { status -m found } !{ status 103 }",
    # Early hints wait for the final answer, because no rule runs once they have passed.
    "tcp-response content accept if { lua.has_final_answer -m int 1 }",
    "tcp-response content set-var-fmt(txn.connected_ms) %Ts%ms+%Tq+%Tw+%Tc",
    "tcp-response content lua.no_answer if !{ status 103 } || WAIT_END",
)

ANSWER_ACTIONS = rf"""
local SENTENCES = {{[400] = "The client has left.", [502] = "{BAD_ANSWER}", [504] = "{LATE_ANSWER}"}}

local function answer_with(txn, status)
  local reply = txn:reply()
  reply:set_status(status)
  local page = status >= 500 and PAGES[txn:get_var("txn.page") or ""]
  reply:add_header("content-type", page and page.content_type or "text/plain")
  reply:set_body(page and page.body or status .. " " .. SENTENCES[status] .. "\n")
  txn:done(reply)
end

core.register_fetches("has_final_answer", function(txn)
  for block = 0, (txn.f:internal_htx_nbblks() or 0) - 1 do
    if txn.f:internal_htx_blk_type(tostring(block)) == "HTX_BLK_RES_SL" then
      if not txn.f:internal_htx_blk_start_line(tostring(block)):find("^%S+ 103") then return 1 end
    end
  end
  return 0
end)

-- No fetch says why a connection has ended. The numbers in txn.connected_ms add up to the time at which it began.
local function has_timed_out(txn)
  if not txn:get_var("txn.connected_ms") then return false end
  local waited_ms = txn.f:date() * 1000 + txn.f:date_us() / 1000 -- core.now lags by the time that the start took
  for part in txn:get_var("txn.connected_ms"):gmatch("%d+") do waited_ms = waited_ms - tonumber(part) end
  return waited_ms > txn.f:cur_server_timeout() - 10 -- each part is rounded
end

local function has_client_left(txn)
  return txn.req:output() == 0 and not txn.req:may_recv()
end

core.register_action("no_answer", {{"tcp-res"}}, function(txn)
  local status = 502
  if has_client_left(txn) then status = 400 end -- as HAProxy counts it
  if has_timed_out(txn) then status = 504 end
  -- Only `done` without a reply ends the request's side, for which a filter, such as compression, would wait until the
  -- timeout. It raises an error to end the action.
  pcall(txn.done, txn)
  answer_with(txn, status)
end)
"""
