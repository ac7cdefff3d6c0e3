"""What many commands cost one node, next to theirs: processor time of the server for each.

redis-benchmark asks both servers in turns. A line of COMMANDS finds what the lines above it have written; `#` is a number
below --keys, another one for each request.
"""

import shlex
import shutil
import subprocess
import time

from bench.report import Report, median, ratio, text_of
from local import Problem

VALUE = "x" * 64
COMMANDS = f"""
PING
SET s:# {VALUE}
SET lock:# token NX PX 30000
GET s:#
GET missing:#
MGET{" s:#" * 10}
MSET{f" s:# {VALUE}" * 10}
INCR n:#
INCRBYFLOAT f:# 0.1
APPEND a:# more
EXPIRE s:# 1000
EXISTS s:# s:#
DEL s:#
LPUSH l job
RPOP l
RPUSH l:# job
LPOP l:#
RPUSH items item:#
LRANGE items 0 99
LMOVE items items LEFT RIGHT
BLMOVE items items LEFT RIGHT 1
SADD set member:#
SISMEMBER set member:#
SPOP set
SADD few:#0 member:#
SADD {{n}}low {" ".join(map(str, range(200)))}
SADD {{n}}high {" ".join(map(str, range(100, 300)))}
SINTER {{n}}low {{n}}high
SUNIONSTORE {{n}}both {{n}}low {{n}}high
HSET h field:# {VALUE}
HGET h field:#
HSET o:# name "John Smith" age 33 mail john@example.com city Paris
HGET o:# mail
HGETALL o:#
HSCAN o:# 0
HINCRBY o:# age 1
ZADD z # member:#
ZINCRBY z 5 member:#
ZRANK z member:#
ZREVRANGE z 0 9 WITHSCORES
ZRANGEBYSCORE z # +inf LIMIT 0 10
ZPOPMIN z
XADD x MAXLEN ~ 1000 * field {VALUE}
XRANGE x - + COUNT 10
XREVRANGE x + - COUNT 1
PFADD p member:#
PFMERGE {{p}}all p
PFCOUNT {{p}}all p
PUBLISH channel message
EVAL "return redis.call('INCR', KEYS[1])" 1 n:#
EVAL "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0" 1 lock:# token
EVAL "local n = redis.call('ZCARD', KEYS[1]) if n < 5 then redis.call('ZADD', KEYS[1], n, ARGV[1] .. n) end redis.call('PEXPIRE', KEYS[1], 60000) return {{n, 5 - n}}" 1 rate:# at
EVAL "local n = 0 for i = 1, 20 do n = n + string.match(ARGV[1], ':(%d+)') end return n" 1 o:# user:1234
EVAL "return cjson.decode(cjson.encode(redis.call('HGETALL', KEYS[1])))" 1 o:#
EVAL "return cmsgpack.unpack(cmsgpack.pack({{name = ARGV[1], tries = 3, tags = {{1, 2, 3}}}})).name" 1 o:# job
EVAL "local t = {{}} for i = 1, 50 do table.insert(t, i * 37 % 101) end table.sort(t) return t[1]" 1 o:#
SCAN 0 COUNT 100
RANDOMKEY
INFO server
SET kb:# {"x" * 1024}
GET kb:#
SET page:# {"x" * 10240}
GET page:#
"""
SHOWN = 48  # characters of a command
TRIAL = 2000  # requests from which it is known how many a run takes


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=1.0, help="of each run, at most")
    parser.add_argument("--depth", type=int, default=16, help="requests under way on a connection")
    parser.add_argument("--connections", type=int, default=50)
    parser.add_argument("--keys", type=int, default=10_000, help="that a command is about")
    parser.add_argument("--database", type=int, default=0)
    parser.add_argument("--rules", default="", metavar="WORDS", help="of ACL SETUSER, for the user who asks: '+@all -flushall'")
    parser.add_argument("--only", default="", metavar="TEXT", help="measure only commands with this in them; the others run once")


def ask(server, words, requests, options):
    """Has a server asked so often; returns seconds that it took, and µs of processor time for each request."""
    tool = shutil.which("redis-benchmark") or shutil.which("valkey-benchmark")
    if not tool:
        raise Problem("redis-benchmark is not on the PATH; on Debian: apt-get install redis-tools")
    before, began = server.cpu_seconds(), time.monotonic()
    said = subprocess.run(
        [tool, "-p", str(server.ports[0]), "-q", "-c", str(options.connections), "-P", str(options.depth), "-n", str(requests),
         "-r", str(options.keys), "--dbnum", str(options.database), *words],
        capture_output=True, text=True, timeout=120, check=False)
    if said.returncode != 0 or "rror" in said.stdout + said.stderr:
        raise Problem(f"{' '.join(words)[:SHOWN]}: {(said.stdout + said.stderr).strip()[-200:]}")
    return time.monotonic() - began, (server.cpu_seconds() - before) / requests * 1e6


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    servers = [bench.redis(), bench.korum(threads=1)]
    report.note(f"medians of {options.rounds} rounds, {options.depth} requests at a time on {options.connections} connections")
    for server in servers if options.rules else ():
        server.call("ACL", "SETUSER", "default", *options.rules.split())
    rows = []
    for line in COMMANDS.strip().splitlines():
        words = [word.replace("#", "__rand_int__") for word in shlex.split(line)]
        took = max(ask(server, words, TRIAL, options)[0] for server in servers)
        if options.only.lower() not in line.lower():
            continue
        requests = int(max(TRIAL, TRIAL * options.seconds / took))
        costs = [[ask(server, words, requests, options)[1] for server in servers] for _ in range(options.rounds)]
        theirs, ours = (median(costs) for costs in zip(*costs))
        rows.append([line[:SHOWN], theirs, ours, ratio(ours, theirs)])
    report.table("server processor time, µs per command (less is better)", ["", *(one.name for one in servers), "ratio"], rows)
    report.note(f"\nmedian of the ratios: {text_of(median(row[-1] for row in rows))}")
