package scripts_test

import (
	"regexp"
	"strings"
	"testing"
)

// The texts without an exponent are those of Redis 8.8.
func TestWholeScoresPrintInFull(t *testing.T) {
	commands := []string{
		"ZSCORE z m", "ZMSCORE z m", "ZINCRBY z 0 m", "ZADD z INCR 0 m", "ZRANGE z 0 -1 WITHSCORES",
		"ZREVRANGEBYSCORE z +inf -inf WITHSCORES", "ZRANDMEMBER z 1 WITHSCORES", "ZSCAN z 0", "ZPOPMIN z", "ZPOPMAX z 1",
	}
	sources := []string{
		"return redis.call('ZSCORE', 'z', 'm')",
		"redis.setresp(3) return redis.call('ZSCORE', 'z', 'm')",
		"redis.call('SET', 'k', tonumber(ARGV[1])) return redis.call('GET', 'k')",
	}
	n := newNode(t)
	for _, c := range []struct{ score, want string }{
		{"1798796571.123456", "1798796571.123456"},
		{"1798796571123456", "1798796571123456"},
		{"72057594037927952", "72057594037927952"}, // the shortest digits that read back end in 50
		{"1e17", "100000000000000000"},
		{"1798796571123456789", "1798796571123456768"},
		{"4611686018427387904", "4611686018427387904"},
		{"-4611686018427387904", "-4611686018427387904"},
		{"4611686018427388928", "4.611686018427389e+18"}, // the first float64 above 2⁶²
	} {
		want := regexp.MustCompile("[\n,]" + regexp.QuoteMeta(c.want) + "\r\n$")
		check := func(args ...string) {
			for _, proto := range []uint8{2, 3} {
				n.do(proto, "ZADD", "z", c.score, "m")
				if got := n.do(proto, args...); !want.MatchString(got) {
					t.Errorf("%q in RESP%d: %q, want the score %s", args, proto, got, c.want)
				}
			}
		}
		for _, command := range commands {
			check(strings.Fields(command)...)
		}
		for _, source := range sources {
			check("EVAL", source, "0", c.score)
		}
	}
}
