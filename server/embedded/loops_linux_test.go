package embedded

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/resp"
)

// loopConn is a TCP connection that an event loop serves.
type loopConn struct {
	t *testing.T
	net.Conn
	in *bufio.Reader
}

// dialLoop returns once the connection has moved to the event loop that had the fewest.
func dialLoop(t *testing.T, s *Server) loopConn {
	t.Helper()
	nc, err := net.Dial("tcp", s.Addrs().Redis[0].String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	c := loopConn{t, nc, bufio.NewReader(nc)}
	for range 5 { // a goroutine serves the first four round trips
		c.send("PING")
	}
	return c
}

// send sends a pipeline and returns its replies, or nil if it has failed the test.
func (c loopConn) send(commands ...string) []resp.Reply {
	if _, err := io.WriteString(c, strings.Join(commands, "\r\n")+"\r\n"); err != nil {
		c.t.Error(err)
		return nil
	}
	var replies []resp.Reply
	for _, command := range commands {
		reply, err := resp.Read(c.in)
		if err != nil || reply.Kind == '-' {
			c.t.Errorf("%s: %v, %v", command, reply, err)
			return nil
		}
		replies = append(replies, reply)
	}
	return replies
}

// countConnGoroutines counts the connections of this process that are on no event loop.
func countConnGoroutines() int {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // a Builder takes every write
	return strings.Count(stacks.String(), "transport.(*conn).serve(")
}

// The load of the test below: in each stage, every connection sends so many pipelines, and each of them has all keys.
const (
	loopConns, loopPipelines, loopKeys = 4, 6, 8

	loopBurst  = 1000
	loopScarce = loopConns * loopPipelines / 2 // a burst that runs out in the middle of the first stage
	loopPolicy = "token-bucket:1000:1/d"
	loopScript = `"redis.call('SET', KEYS[1], (redis.call('GET', KEYS[1]) or 0) + 1)"`
)

// sendStage sends one connection's part of a stage, and returns how many scarce units it was allowed.
func (c loopConn) sendStage(stage int, first, second string) (allowed int64) {
	for pipeline := range loopPipelines {
		var commands []string
		for key := range loopKeys {
			commands = append(commands,
				fmt.Sprintf("THROTTLE scarce:%d %d 1/d", key, loopScarce),
				fmt.Sprintf("THROTTLE plenty:%d %d 1/d", key, loopBurst),
				fmt.Sprintf("LIMITALL %[1]s %[2]s:%[4]d 1 %[1]s %[3]s:%[4]d 1", loopPolicy, first, second, key),
				// All connections send the same IDs.
				fmt.Sprintf("CHECK %[1]s repeated:%[2]d 1 ID %[2]d-%[3]d-%[4]d", loopPolicy, key, stage, pipeline),
				fmt.Sprintf("EVAL %s 1 scripted:%d", loopScript, key))
		}
		for i, reply := range c.send(commands...) {
			if strings.HasPrefix(commands[i], "THROTTLE scarce:") && reply.Items[0].Text == "1" {
				allowed++
			}
		}
	}
	return allowed
}

// verifyTotals checks the count of every key after so many stages.
func (c loopConn) verifyTotals(when string, stages int) {
	c.t.Helper()
	ids, requests := stages*loopPipelines, stages*loopPipelines*loopConns
	for key := range loopKeys {
		for command, want := range map[string]int{
			fmt.Sprintf("THROTTLE scarce:%d %d 1/d 0", key, loopScarce): 0,
			fmt.Sprintf("THROTTLE plenty:%d %d 1/d 0", key, loopBurst):  loopBurst - requests,
			fmt.Sprintf("LIMIT %s x:%d 0", loopPolicy, key):             loopBurst - requests,
			fmt.Sprintf("LIMIT %s y:%d 0", loopPolicy, key):             loopBurst - requests,
			fmt.Sprintf("LIMIT %s repeated:%d 0", loopPolicy, key):      loopBurst - ids,
			fmt.Sprintf("GET scripted:%d", key):                         requests,
		} {
			for _, reply := range c.send(command) {
				if len(reply.Items) > 0 {
					reply = reply.Items[2] // the remaining units
				}
				if reply.Text != strconv.Itoa(want) {
					c.t.Errorf("%s stage %d, %s gives %s, want %d", when, stages, command, reply.Text, want)
				}
			}
		}
	}
}

// Two loops decide on the same keys. After each stage, a second server starts from a copy of the files, as after
// kill -9. A flush that cuts a decision in two, or a journal with a key's changes out of order, would show there.
func TestEventLoopsCountExactlyOnSharedKeys(t *testing.T) {
	startIn := func(dir string) *Server {
		return start(t, Config{
			Dir: dir, Interval: time.Hour, Addrs: []string{"127.0.0.1:0"},
			DebugClock: new(int64(1_800_000_000e9)), Standalone: &Standalone{EventLoops: 2},
		})
	}
	dir := t.TempDir()
	s := startIn(dir)
	var conns []loopConn
	for range loopConns {
		conns = append(conns, dialLoop(t, s))
	}
	operator := dialLoop(t, s)
	operator.send("SCRIPT LOAD " + loopScript) // a connection that has to compile a script leaves its loop

	var allowed atomic.Int64
	for stage, flushes := range []int{2, 0} { // the last stage is in the journal alone
		var load sync.WaitGroup
		for i, c := range conns {
			keys := [][]string{{"x", "y"}, {"y", "x"}}[i%2] // so the loops name the keys in opposite orders
			load.Go(func() { allowed.Add(c.sendStage(stage, keys[0], keys[1])) })
		}
		for range flushes {
			operator.send("SAVE")
		}
		load.Wait()
		testnet.Eventually(t, "all but the operator are still on their loops", func() bool { return countConnGoroutines() == 1 })
		crashed := t.TempDir()
		if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		conns[0].verifyTotals("after", stage+1)
		dialLoop(t, startIn(crashed)).verifyTotals("after a crash at the end of", stage+1)
	}
	if got, want := allowed.Load(), int64(loopKeys*loopScarce); got != want {
		t.Errorf("%d scarce units were allowed, want %d", got, want)
	}
}
