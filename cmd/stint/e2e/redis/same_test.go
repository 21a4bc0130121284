//go:build integration && unix && !race

// Package redis has the proof that stint answers Redis's commands as Redis does: both get
// the same random commands, transactions and scripts, and their replies are compared byte
// by byte. It needs redis-server.
package redis

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

var (
	duration = flag.Duration("for", 5*time.Second, "how long random commands are compared")
	seed     = flag.Uint64("seed", 1, "of the first round; 0: one from the clock")
	strict   = flag.Bool("strict", false, "the server decides through its Raft log, as in a cluster")
)

// round is how many commands two empty servers get, one after the other.
const round = 2000

func TestSameAsRedis(t *testing.T) { sameAsRedis(t, *duration) }

func sameAsRedis(t *testing.T, length time.Duration) {
	first := *seed
	if first == 0 {
		first = uint64(time.Now().UnixNano())
	}
	dir := t.TempDir()
	redisSocket, stintSocket := testnet.SocketPath(t), testnet.SocketPath(t)
	start(t, "redis-server", "--port", "0", "--unixsocket", redisSocket, "--save", "", "--appendonly", "no", "--dir", dir)
	durability := "none"
	if *strict {
		durability = "strict"
	}
	startStint(t, "--addr", "unix:"+stintSocket, "--durability", durability, "--dir", dir+"/state")
	redis, stint := dial(t, redisSocket), dial(t, stintSocket)

	redis.do("HSET", "probe", "field", "value")
	hasNoValues := !strings.HasPrefix(redis.do("HSCAN", "probe", "0", "NOVALUES"), "-") // since Redis 7.4

	began, commands, inOrder, differ := time.Now(), 0, 0, 0
	for s := first; time.Since(began) < length && differ < 20; s++ {
		g := &generator{Rand: rand.New(rand.NewPCG(s, 0))}
		for _, c := range []*conn{redis, stint} {
			c.do("RESET")
			c.do("FLUSHALL")
			c.do("HELLO", strconv.Itoa(2+int(s%2)))
		}
		var sent []string
		apart := time.Duration(0) // the longest time between the same command on both
	commands:
		for range round {
			for _, words := range g.next() {
				name := strings.ToUpper(words[0])
				group := unordered[name]
				listsRows := isScan(name) || (group > 0 && name != "KEYS" && name != "SPOP")
				noValues := isScan(name) && len(words) > 3 && strings.EqualFold(words[3], "NOVALUES")
				switch {
				case noValues && !hasNoValues:
					continue
				case listsRows && redis.keepsOrder(words[1]):
					group = 0
					inOrder++
				case isScan(name): // Redis scans a hash table in several steps
					continue
				}
				commands++
				sent = append(sent, fmt.Sprintf("%q", words))
				asked := time.Now()
				want := redis.doSorted(group, words...)
				got := stint.doSorted(group, words...)
				if want != got && parted(words, want) {
					break commands
				}
				apart = max(apart, time.Since(asked))
				if !same(words, want, got, apart) {
					differ++
					t.Errorf("seed %d, command %d: %s\n   redis %.600q\n   stint %.600q\n   after %s", s, len(sent), sent[len(sent)-1], want, got,
						strings.Join(about(sent[:len(sent)-1], words), "\n         "))
					break
				}
			}
			if differ >= 20 {
				break
			}
		}
	}
	t.Logf("%d commands from seed %d on, %d of them in the order of a hash or set: %d answered otherwise", commands, first, inOrder, differ)
}

// about are the last commands that had a word in common with one that differs.
func about(sent []string, words []string) (list []string) {
	for _, s := range slices.Backward(sent) {
		if len(list) < 40 && len(words) > 1 && strings.Contains(s, words[1]) {
			list = append(list, s)
		}
	}
	slices.Reverse(list)
	return list
}

func startStint(t *testing.T, args ...string) {
	start(t, harness.Binary(t), harness.WithEventLoops(args...)...)
}

func start(t *testing.T, program string, args ...string) {
	p := harness.Launch(t, harness.Command{Program: program, Args: args})
	t.Cleanup(func() {
		if log := p.Log(); t.Failed() {
			t.Logf("the log of %s ends with:\n%s", program, log[max(0, len(log)-2000):])
		}
	})
}

type conn struct {
	net.Conn
	r *bufio.Reader
}

func dial(t *testing.T, path string) *conn {
	var c net.Conn
	testnet.Eventually(t, "a server listens at "+path, func() bool {
		c, _ = net.Dial("unix", path)
		return c != nil
	})
	t.Cleanup(func() { c.Close() })
	return &conn{c, bufio.NewReader(c)}
}

// do sends a command and returns its reply as it came.
func (c *conn) do(words ...string) string { return c.doSorted(0, words...) }

// doSorted is like do, but sorts an array reply in groups of that many elements, unless group is 0.
func (c *conn) doSorted(group int, words ...string) string {
	fmt.Fprintf(c, "*%d\r\n", len(words))
	for _, w := range words {
		fmt.Fprintf(c, "$%d\r\n%s\r\n", len(w), w)
	}
	reply, err := c.read(group)
	if err != nil {
		return "no reply: " + err.Error()
	}
	return reply
}

// unordered has the commands whose replies may have no defined order, with the number of elements per row.
var unordered = map[string]int{"HGETALL": 2, "HKEYS": 1, "HVALS": 1, "HRANDFIELD": 1, "SMEMBERS": 1, "SRANDMEMBER": 1, "KEYS": 1, "SPOP": 1}

func isScan(name string) bool { return name == "HSCAN" || name == "SSCAN" }

// keepsOrder reports whether Redis defines the order of a key's rows, which it does except in a hash table.
func (c *conn) keepsOrder(key string) bool {
	return !strings.Contains(c.do("OBJECT", "ENCODING", key), "hashtable")
}

func (c *conn) read(group int) (string, error) {
	line, err := c.r.ReadString('\n')
	if err != nil {
		return "", err
	}
	n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	switch line[0] {
	case '$', '=':
		if n < 0 {
			return line, nil
		}
		b := make([]byte, n+2)
		_, err = io.ReadFull(c.r, b)
		return line + string(b), err
	case '*', '~', '>', '%':
		if line[0] == '%' {
			n *= 2
		}
		items := make([]string, max(n, 0))
		for i := range items {
			items[i], err = c.read(0)
			if err != nil {
				return "", err
			}
		}
		if group > 0 {
			groups := []string{}
			for g := range slices.Chunk(items, group) {
				groups = append(groups, strings.Join(g, ""))
			}
			slices.Sort(groups)
			items = groups
		}
		return line + strings.Join(items, ""), nil
	}
	return line, nil
}

// addresses are what Lua shows of tables and functions.
var addresses = regexp.MustCompile(`(?i)0x[0-9a-f]{4,}`)

var numbers = regexp.MustCompile(`\d+`)

// same compares two replies. Times to live may differ by the time between the two.
func same(words []string, want, got string, apart time.Duration) bool {
	want, got = addresses.ReplaceAllString(want, "0x"), addresses.ReplaceAllString(got, "0x")
	if want == got {
		return true
	}
	if listed(words, want, got) {
		return true
	}
	name := strings.ToUpper(words[0])
	if !strings.HasSuffix(name, "TTL") && !strings.HasSuffix(name, "EXPIRETIME") {
		return false
	}
	a, b := numbers.FindAllString(want, -1), numbers.FindAllString(got, -1)
	if len(a) != len(b) || numbers.ReplaceAllString(want, "") != numbers.ReplaceAllString(got, "") {
		return false
	}
	for i := range a {
		x, _ := strconv.Atoi(a[i])
		y, _ := strconv.Atoi(b[i])
		if d := max(x-y, y-x); d > int(apart/time.Millisecond)+1 {
			return false
		}
	}
	return true
}
