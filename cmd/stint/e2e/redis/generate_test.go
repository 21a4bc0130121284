//go:build integration && unix && !race

package redis

import (
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// generator makes random commands that have one right answer.
type generator struct {
	*rand.Rand
}

func (g *generator) pick(list ...string) string { return list[g.IntN(len(list))] }

// templates are the commands. A capital letter stands for a random word, see word; a part in
// braces comes once to four times.
var templates = strings.Split(strings.TrimSpace(`
get S
set S V
set S I
set S V NX
set S V xx
set S V EX T
set S V PX D GET
set S V keepttl
set S V KEEPTTL XX GET
set S V EXAT A
set S V PXAT M
set S V nx get
set S V EX Q
set S V EX T PX D
set S V nope
setnx S V
setex S T V
setex S Q V
psetex S D V
getset S V
getdel S
getex S
getex S EX T
getex S PERSIST
getex S PXAT M
getex S EX I PERSIST
mget {K}
mset {S V}
mset S V S
msetnx {S V}
append S V
strlen S
getrange S X X
substr S X X
setrange S N V
setrange S X V
incr S
decr S
incrby S I
decrby S I
incrbyfloat S R
expire K T
expire K Q
expire K T O
expire K T O O
pexpire K D
expireat K A
pexpireat K M
pexpireat K M O
ttl K
pttl K
expiretime K
pexpiretime K
persist K
touch {K}
exists {K}
del K
unlink {K}
type K
rename K K
renamenx K K
hset H {F V}
hset H {F I}
hset H F
hmset H {F V}
hsetnx H F V
hget H F
hmget H {F}
hgetall H
hkeys H
hvals H
hdel H {F}
hlen H
hexists H F
hstrlen H F
hincrby H F I
hincrbyfloat H F R
hrandfield H 0
hrandfield H 100000
hscan H 0
hscan H 0 MATCH f* COUNT 1
hscan H 0 NOVALUES
hscan H 0 novalues MATCH *a*
lpush L {V}
rpush L {V}
lpushx L {V}
rpushx L V
lpop L
rpop L
lpop L X
rpop L N
llen L
lindex L X
lrange L X X
ltrim L X X
lset L X V
lrem L X V
linsert L before V V
linsert L AFTER V V
linsert L nope V V
lpos L V
lpos L V RANK X
lpos L V COUNT X RANK X
lpos L V MAXLEN N
lmove L L LEFT RIGHT
lmove L L right left
rpoplpush L L
sadd E {V}
sadd E {X}
sadd E I
srem E {V}
srem E {X}
sscan E 0
scard E
sismember E V
smismember E {V}
smembers E
spop E 100000
srandmember E 0
srandmember E 100000
zadd Z {R V}
zadd Z {I V}
zadd Z {G V}
zadd Z P {R V}
zadd Z P P {R V}
zadd Z INCR R V
zadd Z P INCR R V
zadd Z R
zincrby Z R V
zrem Z {V}
zcard Z
zscore Z V
zmscore Z {V}
zrank Z V
zrevrank Z V
zcount Z B B
zlexcount Y C C
zrange Z X X
zrange Z X X withscores
zrange Z X X REV WITHSCORES
zrange Z B B BYSCORE
zrange Z B B BYSCORE REV LIMIT X X
zadd Y 0 V
zadd Y {0 V}
zrem Y {V}
zcard Y
zrange Y C C BYLEX
zrange Z X X LIMIT N N
zrevrange Z X X
zrevrange Z X X WITHSCORES
zrangebyscore Z B B
zrangebyscore Z B B WITHSCORES LIMIT N X
zrevrangebyscore Z B B
zrevrangebyscore Z B B LIMIT N X withscores
zrangebylex Y C C
zrevrangebylex Y C C LIMIT N N
zremrangebyrank Z X X
zremrangebyscore Z B B
zremrangebylex Y C C
zpopmin Z
zpopmax Z
zpopmin Z N
zpopmax Z N
zrandmember Z 0
`), "\n")

// word is what a letter of a template stands for.
func (g *generator) word(letter byte) string {
	key := func(kinds string) string {
		if g.IntN(12) == 0 {
			kinds = "shlez"
		}
		return fmt.Sprintf("%c%d", kinds[g.IntN(len(kinds))], g.IntN(3))
	}
	switch letter {
	case 'K':
		return key("shlez")
	case 'Y': // a sorted set of equal scores, which orders of names need
		return g.pick("y0", "y1")
	case 'S', 'H', 'L', 'E', 'Z':
		return key(strings.ToLower(string(letter)))
	case 'F':
		return g.pick("a", "b", "field", "", "n1", "n2", "0", "a longer name of a field", fmt.Sprint("f", g.IntN(300)))
	case 'V':
		return g.pick("a", "b", "c", "0", "1", "-5", "10", "007", "3.5", "value", "", "\x00\xff\r\n", "inf", " 1", "9223372036854775807", strings.Repeat("x", g.IntN(200)), fmt.Sprint("m", g.IntN(300)))
	case 'I':
		return g.pick("0", "1", "2", "-1", "100", "-17", "9223372036854775807", "-9223372036854775808", "9223372036854775808", "+1", "01", "1.5", "x", "")
	case 'R':
		return g.pick("0", "1", "-1", "2", "0.5", "1.5", "2.25", "100", "-3.75", "1e3", "inf", "-inf", "nan", "x", "", "3", "4", "1700000000123")
	case 'G': // timestamps as scores, and the bounds of those that print in full
		return g.pick("1798796571.123456", "1798796571123456", "1798796571123456789", "4611686018427387904", "-4611686018427387904")
	case 'X':
		return g.pick("0", "1", "2", "3", "-1", "-2", "-3", "5", "100", "-100")
	case 'N':
		return g.pick("0", "1", "2", "3", "10")
	case 'T':
		return g.pick("100", "5000", "86400", "100000000")
	case 'Q': // mostly wrong, and none that runs out between the two servers
		return g.pick("0", "-1", "100000", "-17", "9223372036854775807", "9223372036854775808", "+1", "01", "1.5", "x", "")
	case 'D': // ms
		return g.pick("1000000", "100000000", "100000000000")
	case 'A':
		return g.pick("4102444800", "4102444801", "1000", "5000000000")
	case 'M':
		return g.pick("4102444800123", "4102444800999", "1000", "5000000000001")
	case 'O':
		return g.pick("NX", "XX", "GT", "LT", "gt", "nope")
	case 'P':
		return g.pick("NX", "XX", "GT", "LT", "CH", "ch")
	case 'B':
		return g.pick("-inf", "+inf", "inf", "0", "1", "(1", "(2", "2.25", "(0.5", "100", "(-inf", "x", "")
	case 'C':
		return g.pick("-", "+", "[a", "(a", "[b", "(m2", "[m", "(", "[", "x")
	}
	return string(letter)
}

// fill makes the words of a template.
func (g *generator) fill(template string) (words []string) {
	before, rest, found := strings.Cut(template, "{")
	for w := range strings.FieldsSeq(before) {
		if len(w) == 1 && w[0] >= 'A' && w[0] <= 'Z' {
			w = g.word(w[0])
		}
		words = append(words, w)
	}
	if found {
		inner, after, _ := strings.Cut(rest, "}")
		for range 1 + g.IntN(4) {
			words = append(words, g.fill(inner)...)
		}
		words = append(words, g.fill(after)...)
	}
	return words
}

// timeless is a command whose reply has an order and no time.
func (g *generator) timeless() []string {
	for {
		words := g.fill(g.pick(templates...))
		name := strings.ToUpper(words[0])
		if unordered[name] == 0 && !isScan(name) && !strings.HasSuffix(name, "TTL") && !strings.HasSuffix(name, "EXPIRETIME") {
			return words
		}
	}
}

func (g *generator) next() [][]string {
	switch g.IntN(60) {
	case 1, 2, 3:
		// Lua knows no order of its tables that Redis would promise, nor do some replies.
		return [][]string{{"eval", (&scripter{Rand: g.Rand, words: g.timeless}).script(), "1", g.word('K'), "7", "x"}}
	case 4, 5:
		all := [][]string{{"multi"}}
		if g.IntN(2) == 0 {
			all = [][]string{{"watch", g.word('K')}, g.timeless(), {"multi"}}
		}
		for range g.IntN(6) {
			all = append(all, g.timeless())
		}
		return append(all, []string{g.pick("exec", "exec", "exec", "discard")})
	case 6, 7: // equal elements, which are kept as runs
		push := append([]string{g.pick("lpush", "rpush"), g.word('L')}, slices.Repeat([]string{g.pick("a", "b", "", strings.Repeat("x", 60))}, 1+g.IntN(3000))...)
		if g.IntN(2) == 0 {
			return [][]string{{"multi"}, push, g.timeless(), {"exec"}}
		}
		return [][]string{push}
	case 0: // many rows, so that values lie in pages
		key, list := g.word("HEZL"[g.IntN(4)]), []string(nil)
		from := g.IntN(200)
		for i := from; i < from+100; i++ {
			switch key[0] {
			case 'h':
				list = append(list, fmt.Sprint("f", i), strings.Repeat("v", i%60))
			case 'z':
				list = append(list, fmt.Sprint(i%7), fmt.Sprint("m", i))
			default:
				list = append(list, fmt.Sprint("m", i))
			}
		}
		name := map[byte]string{'h': "hset", 'e': "sadd", 'z': "zadd", 'l': "rpush", 's': "append"}[key[0]]
		if name == "append" {
			list = list[:1]
		}
		return [][]string{append([]string{name, key}, list...)}
	}
	return [][]string{g.fill(g.pick(templates...))}
}

var operands = regexp.MustCompile(`(?:local|global|upvalue|field|method) '[^']*' \((a \w+ value)\)()|(a \w+ value)`)

// parted says whether a difference that is meant leaves the servers with different values, so that
// nothing can be compared after it.
func parted(words []string, want string) bool {
	switch words[0] {
	case "exec": // WATCH compares what a key holds, not whether it was written
		return want == "_\r\n" || want == "*-1\r\n"
	case "expire", "pexpire", "expireat", "pexpireat": // a ms passes between the two
		return slices.ContainsFunc(words, func(w string) bool { w = strings.ToUpper(w); return w == "GT" || w == "LT" })
	}
	return false
}

// listed says whether a difference is one of those that are meant.
func listed(words []string, want, got string) bool {
	// Lua's errors name the variable that had the register last; ours the one that was meant.
	if meant := operands.ReplaceAllString(want, "$1$3"); meant == operands.ReplaceAllString(got, "$1$3") {
		return true
	}
	a, b := strings.Split(want, "\r\n"), strings.Split(got, "\r\n")
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		length := i+1 < len(a) && strings.HasPrefix(a[i], "$") && strings.HasPrefix(b[i], "$")
		if a[i] != b[i] && !length && !sameScore(strings.TrimPrefix(a[i], ","), strings.TrimPrefix(b[i], ",")) {
			return false
		}
	}
	return true
}

// sameScore reports whether two different texts are accepted spellings of one score. Versions of Redis differ in the
// digits of a fraction, and in when they use an exponent. A whole score up to ±2⁶² must be printed in full, even
// if Redis is older than 7.2 and uses an exponent.
func sameScore(want, got string) bool {
	x, wantErr := strconv.ParseFloat(want, 64)
	y, gotErr := strconv.ParseFloat(got, 64)
	if wantErr != nil || gotErr != nil || x != y {
		return false
	}
	if want == "-0" || got == "-0" {
		return true // Redis's Lua has one constant for 0 and -0 in a function, with the sign of the first
	}
	if x == math.Trunc(x) && math.Abs(x) <= 1<<62 {
		return strings.Contains(want, "e") && got == strconv.FormatInt(int64(x), 10)
	}
	return strings.ContainsAny(got, ".e") // not two counters that round to one float64
}
