// The Lua script that appends a batch of records. It runs atomically, so its fence is exact.
//
// ARGV: prefix, keep_ms, run_bytes, total_bytes, then for each record its operation, run, epoch,
// finished, step, attempt, index and data (struct stream_record).
//
// KEY:meta has the run's epoch, its last entry, its size, and for each step "ATTEMPT NEXT ORDINAL":
// the index of its next chunk, and which streaming step of the run it was to finish (0: none yet).
// A batch that is sent twice therefore changes nothing, and a dropped record leaves a gap entry.
#include "fence/streams/layout_int.h"

// clang-format off
const char stream_script_functions[] =
    "local call, prefix, keep = redis.call, ARGV[1], tonumber(ARGV[2])\n"
    "local time = call('TIME')\n"
    "local now, open = time[1] * 1000 + math.floor(time[2] / 1000), {}\n"

    "local function load(kind, run, create)\n"
    "  local key = prefix .. kind .. ':' .. run\n"
    "  if open[key] then return open[key] end\n"
    "  local m = call('HMGET', key .. ':meta', 'epoch', 'last', 'bytes', 'at', 'counted')\n"
    "  if not m[1] and not create then return end\n"
    "  if not m[1] then call('DEL', key) end\n"
    "  open[key] = {key = key, meta = key .. ':meta', kind = kind, epoch = tonumber(m[1] or 0),\n"
    "    last = m[2] or '0-0', bytes = tonumber(m[3] or 0), at = tonumber(m[4] or 0),\n"
    "    counted = tonumber(m[5] or 0)}\n"
    "  return open[key]\n"
    "end\n"

    // 64 bytes is about what Redis needs for an entry besides these two fields.
    "local function add(s, type, finished, step, index, data)\n"
    "  s.last = call('XADD', s.key, '*', 'p', s.last, 't', type, 'e', s.epoch, 'f', finished,\n"
    "    's', step, 'i', index, 'd', data)\n"
    "  s.bytes = s.bytes + 64 + #step + #data\n"
    "end\n"

    // A new epoch executes again each step whose end is not among the committed ones.
    "local function take_over(s, epoch, finished)\n"
    "  s.epoch = epoch\n"
    "  local fields = call('HGETALL', s.meta)\n"
    "  for i = 1, #fields, 2 do\n"
    "    local sent, ordinal = string.match(fields[i + 1], '^%d+ (%d+) (%d+)$')\n"
    "    if sent then\n"
    "      if sent ~= '0' and (ordinal == '0' or tonumber(ordinal) > finished) then\n"
    "        add(s, 'reset', finished, string.sub(fields[i], 2), 0, '')\n"
    "      end\n"
    "      call('HDEL', s.meta, fields[i])\n"
    "    end\n"
    "  end\n"
    "end\n"

    "local function write(s, op, finished, step, attempt, index, data)\n"
    "  local a, n, o = string.match(call('HGET', s.meta, ':' .. step) or '0 0 0',\n"
    "    '(%d+) (%d+) (%d+)')\n"
    "  local known, sent = tonumber(a), tonumber(n)\n"
    "  if tonumber(attempt) < known then return end\n"
    "  if tonumber(attempt) > known then\n"
    "    if sent > 0 then add(s, 'reset', finished, step, 0, '') end\n"
    "    sent = 0\n"
    "  elseif index < sent or o ~= '0' then\n"
    "    return\n"
    "  end\n"
    "  if index > sent then add(s, 'gap', finished, step, index, '') end\n"
    "  if op ~= 'reset' then add(s, op, finished, step, index, data) end\n"
    "  call('HSET', s.meta, ':' .. step, attempt .. ' ' .. (op == 'chunk' and index + 1 or index)\n"
    "    .. ' ' .. (op == 'done' and finished + 1 or 0))\n"
    "end\n"

    "local function trim(s, limit)\n"
    "  while s.bytes > limit do\n"
    "    local oldest, n = call('XRANGE', s.key, '-', '+', 'COUNT', 8), 0\n"
    "    if #oldest <= 1 then s.bytes = #oldest * limit return end\n"
    "    while s.bytes > limit and n < #oldest - 1 do\n"
    "      n = n + 1\n"
    "      s.bytes = s.bytes - 64 - #oldest[n][2][10] - #oldest[n][2][14]\n"
    "    end\n"
    "    call('XTRIM', s.key, 'MAXLEN', call('XLEN', s.key) - n)\n"
    "  end\n"
    "end\n"

    // Renews the expiry, and drops the idlest streams of this kind while all of them are too large.
    "local function account(s, limit)\n"
    "  local index, sizes = prefix .. s.kind .. '-by-time', prefix .. s.kind .. '-sizes'\n"
    "  local size = s.bytes + 1024\n"
    "  local total = call('HINCRBY', sizes, '', size - (call('HGET', sizes, s.key) or 0))\n"
    "  call('HSET', sizes, s.key, size)\n"
    "  call('ZADD', index, now, s.key)\n"
    "  for _, key in ipairs({s.key, s.meta, index, sizes}) do call('PEXPIRE', key, keep + 1000) end\n"
    "  for _ = 1, 100 do\n"
    "    local idlest = call('ZRANGE', index, 0, 0, 'WITHSCORES')\n"
    "    local key = idlest[1]\n"
    "    if open[key] or (total <= limit and tonumber(idlest[2]) > now - keep - 1000) then return end\n"
    "    total = call('HINCRBY', sizes, '', 0 - (call('HGET', sizes, key) or 0))\n"
    "    call('UNLINK', key, key .. ':meta')\n"
    "    call('HDEL', sizes, key)\n"
    "    call('ZREM', index, key)\n"
    "  end\n"
    "end\n";

const char stream_script_body[] =
    "for i = 5, #ARGV, 8 do\n"
    "  local op, run = ARGV[i], ARGV[i + 1]\n"
    "  local epoch, finished = tonumber(ARGV[i + 2]), tonumber(ARGV[i + 3])\n"
    "  if op == 'commit' then\n"
    "    call('XADD', prefix .. 'commits:' .. run, 'MAXLEN', 1, '*', 'c', '')\n"
    "    call('PEXPIRE', prefix .. 'commits:' .. run, 2000)\n"
    "  elseif op == 'log' then\n"
    "    add(load('logs', run, true), op, 0, '', 0, ARGV[i + 7])\n"
    "  else\n"
    "    local s = load('chunks', run, op ~= 'resume')\n"
    "    if s and epoch > s.epoch then take_over(s, epoch, finished) end\n"
    "    if s and epoch == s.epoch and op ~= 'resume' and op ~= 'takeover' then\n"
    "      write(s, op, finished, ARGV[i + 4], ARGV[i + 5], tonumber(ARGV[i + 6]), ARGV[i + 7])\n"
    "    end\n"
    "  end\n"
    "end\n"

    "for _, s in pairs(open) do\n"
    "  local logs = s.kind == 'logs'\n"
    "  trim(s, math.floor(ARGV[3] / (logs and 16 or 1)))\n"
    "  local due = now - s.at >= 1000 or s.bytes > s.counted * 1.125\n"
    "  if due then s.at, s.counted = now, s.bytes end\n"
    "  call('HSET', s.meta, 'epoch', s.epoch, 'last', s.last, 'bytes', s.bytes, 'at', s.at,\n"
    "    'counted', s.counted)\n"
    "  if due then account(s, ARGV[4] / (logs and 4 or 1)) end\n"
    "end\n"
    "return 1\n";
// clang-format on
