package lua

import (
	"testing"

	"github.com/stint-dev/stint/server/resp"
)

// answers is a host whose commands all reply the same, so that a benchmark shows what
// the language costs.
type answers struct{}

var answersOf = []string{"TIME", "GET", "SET", "INCR", "PTTL", "PEXPIRE", "HMGET", "HSET"}

func (answers) Resolve(name []byte) int32 {
	for i, n := range answersOf {
		if string(name) == n {
			return int32(i)
		}
	}
	return -1
}
func (answers) Continue() int   { return 1_000_000 }
func (answers) Log(int, []byte) {}
func (answers) Call(cmd int32, _ [][]byte, _ uint8, out []byte) []byte {
	return append(out, [...]string{
		"*2\r\n$10\r\n1766000000\r\n$6\r\n123456\r\n", "$16\r\n1766000000.12345\r\n", "+OK\r\n", ":2\r\n", ":900\r\n", ":1\r\n", "*2\r\n$1\r\n9\r\n$13\r\n1766000000123\r\n", ":2\r\n",
	}[cmd]...)
}

// Scripts as limiters send them, in the way of well-known libraries.
var limiters = map[string]string{
	"window": `
local n = redis.call("INCR", KEYS[1])
if n == 1 then redis.call("PEXPIRE", KEYS[1], ARGV[1]) end
local left = redis.call("PTTL", KEYS[1])
return {n, left}`,
	"gcra": `
redis.replicate_commands()
local burst, rate, period, cost = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local interval = period / rate
local now = redis.call("TIME")
now = (now[1] - 1483228800) + (now[2] / 1000000)
local at = redis.call("GET", KEYS[1])
if not at then at = now else at = tonumber(at) end
at = math.max(at, now)
local new = at + interval * cost
local ahead = now - (new - interval * burst)
local remaining = ahead / interval
if remaining < 0 then
  return {0, 0, tostring(-ahead), tostring(at - now)}
end
if new - now > 0 then redis.call("SET", KEYS[1], new, "EX", math.ceil(new - now)) end
return {cost, remaining, tostring(-1), tostring(new - now)}`,
	"bucket": `
local capacity, rate, now, cost = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local state = redis.call("HMGET", KEYS[1], "tokens", "at")
local tokens, at = tonumber(state[1]), tonumber(state[2])
if tokens == nil then tokens, at = capacity, now end
tokens = math.min(capacity, tokens + math.max(0, now - at) * rate / 1000)
local allowed = tokens >= cost
if allowed then tokens = tokens - cost end
redis.call("HSET", KEYS[1], "tokens", tokens, "at", now)
redis.call("PEXPIRE", KEYS[1], math.ceil(capacity / rate * 1000))
return {allowed and 1 or 0, tokens}`,
}

func BenchmarkRun(b *testing.B) {
	for name, source := range limiters {
		b.Run(name, func(b *testing.B) {
			s, err := Compile([]byte(source), answers{}.Resolve)
			if err != nil {
				b.Fatal(err)
			}
			var m Machine
			w := resp.Writer{}
			keys, args := [][]byte{[]byte("limit:42")}, [][]byte{[]byte("10"), []byte("5"), []byte("1766000000200"), []byte("1")}
			var host Host = answers{}
			b.ReportAllocs()
			for b.Loop() {
				w.B = w.B[:0]
				if err := m.Run(s, keys, args, host, &w); err != nil || w.B[0] == '-' {
					b.Fatalf("%v %s", err, w.B)
				}
			}
		})
	}
}
