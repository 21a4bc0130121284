//go:build unix

package harness

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// commandTimeout bounds Node.Do. It is longer than the 10 s that a node may take to stop.
const commandTimeout = 12 * time.Second

// Node is a machine that runs one server, or has run one and may again.
type Node struct {
	Name string
	// Config takes effect at the next Start. A process gets it as flags.
	Config embedded.Config
	// Clock is the node's wall clock. A process takes its offset at the start; a simulated node follows each step.
	Clock testnet.Clock
	// Disk is for a simulated node only.
	Disk Disk

	// These are for a process only, and take effect at the next Start.
	Program string   // such as a release; empty: Binary
	Args    []string // after the flags of Config
	Env     []string // added to Environ

	cluster   *Cluster
	paused    atomic.Bool
	heldLines atomic.Int64

	mu       sync.Mutex
	instance instance // nil after Kill and Stop
	started  time.Time
	log      bytes.Buffer
	logRead  chan struct{} // closed when the log is read again; nil: it is
}

// Addr returns the address of the node's Redis port.
func (n *Node) Addr() string { return n.Config.Addrs[0] }

// Start starts the node and returns when it listens. It does not wait for other nodes.
func (n *Node) Start() {
	n.cluster.T.Helper()
	if err := n.TryStart(); err != nil {
		n.cluster.T.Fatalf("node %s does not start: %v\n%s", n.Name, err, n.LogTail())
	}
}

// TryStart is Start for a node that may refuse to.
func (n *Node) TryStart() error {
	if n.Running() {
		return fmt.Errorf("node %s is running already", n.Name)
	}
	fmt.Fprintf(n, "--- %s starts\n", n.Name)
	started, err := n.cluster.backend.start(n)
	if err == nil {
		n.swap(started)
	}
	return err
}

func (n *Node) swap(next instance) (old instance) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.paused.Store(false)
	old, n.instance, n.started = n.instance, next, time.Now()
	return old
}

func (n *Node) current() instance {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.instance
}

func ended(i instance) bool { return closed(i.done()) }

// Running reports whether the node has been started and has not ended.
func (n *Node) Running() bool { i := n.current(); return i != nil && !ended(i) }

// RunningSince reports whether the node has been running without a break since t.
func (n *Node) RunningSince(t time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.instance != nil && !ended(n.instance) && !n.started.After(t)
}

// Crashed reports whether the node has ended by itself. Kill and Start clear that.
func (n *Node) Crashed() bool { i := n.current(); return i != nil && ended(i) }

// Kill ends the node as kill -9 does, if it runs.
func (n *Node) Kill() {
	if i := n.swap(nil); i != nil {
		i.kill()
		fmt.Fprintf(n, "--- %s is killed\n", n.Name)
	}
}

// Stop stops the node gracefully, if it runs, and waits. An exit that is not clean fails the test.
func (n *Node) Stop() {
	n.cluster.T.Helper()
	if i := n.swap(nil); i != nil {
		if err := i.stop(); err != nil {
			n.cluster.T.Errorf("node %s does not stop cleanly: %v\n%s", n.Name, err, n.LogTail())
		}
		fmt.Fprintf(n, "--- %s has stopped\n", n.Name)
	}
}

// Reload makes the node read its files again, as SIGHUP does. It may return before that has happened.
func (n *Node) Reload() {
	if i := n.current(); i != nil {
		i.reload()
	}
}

// Wipe deletes the data directory. The node must not be running.
func (n *Node) Wipe() {
	n.cluster.T.Helper()
	if err := os.RemoveAll(n.Config.Dir); err != nil {
		n.cluster.T.Fatal(err)
	}
}

// Write appends to the node's log.
func (n *Node) Write(b []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(b)
}

// Log returns what the node has logged in all its runs. The log of a process arrives through a pipe and can lag
// behind its replies, so expect a line with AwaitLog.
func (n *Node) Log() string {
	if _, ok := n.current().(*simulated); ok {
		time.Sleep(time.Nanosecond) // virtual time moves only once the server's queue of lines is written, or stalled
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

// AwaitLog waits until the node has logged text.
func (n *Node) AwaitLog(text string) {
	n.cluster.T.Helper()
	n.cluster.Eventually(n.Name+" logs "+text, func() bool { return strings.Contains(n.Log(), text) })
}

// LogTail returns the end of Log.
func (n *Node) LogTail() string {
	log := n.Log()
	return log[max(0, len(log)-4000):]
}

// Do sends one command on a new connection, which no fault of the network affects. An error reply is a ReplyError.
func (n *Node) Do(args ...string) (any, error) {
	c := n.cluster.Conn(Operator, n.Addr())
	defer c.Close()
	return c.Do(commandTimeout, args...)
}

// Must repeats a command until it is decided, and ends the test if its reply is an error.
//
// A command that waits through an election can time out just before its commit, and then takes effect twice. So before a
// command that is not idempotent, such as LIMIT without an ID, wait until the node serves.
func (n *Node) Must(args ...string) (reply any) {
	n.cluster.T.Helper()
	var err error
	testnet.Await(testnet.Patience, func() bool {
		reply, err = n.Do(args...)
		outcome := OutcomeOf(err)
		if outcome == Unknown {
			n.cluster.T.Logf("node %s: %.200q is resent, and may take effect twice: %v", n.Name, args, err)
		}
		return outcome == Decided
	})
	if err != nil {
		n.cluster.T.Fatalf("node %s: %.200q: %v", n.Name, args, err)
	}
	return reply
}

// Info has the fields of a reply such as that of INFO.
type Info map[string]string

// Int returns a field as a number, or 0.
func (i Info) Int(name string) int64 {
	v, _ := strconv.ParseInt(i[name], 10, 64)
	return v
}

// Info sends a command such as INFO or RAFT INFO. It returns nil if the node does not answer.
func (n *Node) Info(command ...string) Info {
	if !n.Running() || n.paused.Load() {
		return nil
	}
	reply, _ := n.Do(command...)
	text, ok := reply.(string)
	if !ok {
		return nil
	}
	fields := Info{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}
