package transport

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// slowDisk completes each sync when the test says so.
type slowDisk struct {
	heldStore
	syncs chan func()
}

// billedSession makes the replies of pipelines that begin with ECHO wait for a sync.
type billedSession struct {
	toy
	disk   *slowDisk
	onLoop bool
	held   []byte
}

type heldCommands int

func (heldCommands) Error() string { return "held" }
func (n heldCommands) Late() int   { return int(n) }
func (heldCommands) Held()         {}

func (s *billedSession) Command(args [][]byte, wait bool) bool {
	s.onLoop = !wait
	return s.toy.Command(args, wait)
}

func (s *billedSession) Flush(out []byte, cut bool) ([]byte, bool, error) {
	if s.held != nil {
		synced := make(chan struct{})
		s.disk.syncs <- func() { close(synced) }
		<-synced
		return s.Release(out), false, nil
	}
	if n := len(s.pending); s.onLoop && string(s.pending[0][0]) == "ECHO" {
		s.held, _, _ = s.toy.Flush(nil, cut)
		return out, false, heldCommands(n)
	}
	return s.toy.Flush(out, cut)
}

func (s *billedSession) CanRelease() bool { return true }

func (s *billedSession) Release(out []byte) []byte {
	out = append(out, s.held...)
	s.held = nil
	return out
}

func newSlowDisk(t *testing.T) *slowDisk {
	d := &slowDisk{syncs: make(chan func(), 100)}
	d.t = t
	d.server = newServer(t, Options{
		NewSession: func(ConnInfo) Session { return &billedSession{open: true, disk: d} },
		AfterSync:  func(done func()) { d.syncs <- done },
	})
	d.server.o.FlushWaits = false // a single node has no commits
	d.server.o.Loops, d.server.initialRounds, d.server.minBackoff = 1, 0, maxBackoffRounds
	d.addr = onLoopback(t, d.server)
	return d
}

func (d *slowDisk) nextSync() (complete func()) {
	d.t.Helper()
	select {
	case complete = <-d.syncs:
		return complete
	case <-time.After(patience):
		d.t.Fatal("no sync was requested")
		return nil
	}
}

func TestReadyConnectionsShareASyncAndStayOnTheLoop(t *testing.T) {
	d := newSlowDisk(t)
	clients, served := make([]*client, 20), make([]*conn, 20)
	for i := range clients {
		clients[i], served[i] = d.connect()
	}
	for round := range 3 {
		d.whileLoopIsBusy(func() {
			for i, c := range clients {
				sendWhole(c, fmt.Sprintf("ECHO %d-%d\r\n", round, i))
			}
		})
		d.nextSync()()
		for i, c := range clients {
			c.want(bulk(fmt.Sprintf("%d-%d", round, i)))
			if !isOnLoop(served[i]) {
				t.Fatalf("connection %d has left the loop", i)
			}
		}
	}
	if len(d.syncs) > 0 {
		t.Errorf("%d more syncs were requested", len(d.syncs))
	}
}

func TestASyncReleasesOnlyTheRepliesThatCameBeforeIt(t *testing.T) {
	d := newSlowDisk(t)
	early, _ := d.connect()
	late, lateServed := d.connect()
	early.send("ECHO early\r\n")
	first := d.nextSync()
	late.send("ECHO late\r\n")
	second := d.nextSync()
	first()
	early.want(bulk("early"))
	early.ping() // the loop has finished with the first sync
	if n := lateServed.bytesOut.Load(); n > 0 {
		t.Errorf("%d bytes were sent before their sync", n)
	}
	second()
	late.want(bulk("late"))
}

func TestAConnectionLeavesTheLoopWhileItWaitsForASync(t *testing.T) {
	for name, c := range map[string]struct {
		cause func(*slowDisk, *client)
		rest  string
	}{
		"it sends more":         {func(_ *slowDisk, c *client) { c.send("ECHO second\r\nQUIT\r\n") }, bulk("second") + "+OK\r\n"},
		"it closes its side":    {func(_ *slowDisk, c *client) { _ = c.Conn.(interface{ CloseWrite() error }).CloseWrite() }, ""},
		"the server is stopped": {func(d *slowDisk, _ *client) { go d.server.Shutdown(context.Background()) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			d := newSlowDisk(t)
			client, served := d.connect()
			client.send("ECHO first\r\n")
			ofLoop := d.nextSync()
			c.cause(d, client)
			ofGoroutine := d.nextSync()
			if isOnLoop(served) {
				t.Error("the connection is still on the loop")
			}
			ofLoop()
			ofGoroutine()
			if got, want := client.end(), bulk("first")+c.rest; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// The number of the loop's eventfd may belong to another file by then.
func TestASyncThatOutlastsTheLoopWakesNothing(t *testing.T) {
	d := newSlowDisk(t)
	client, served := d.connect()
	client.send("ECHO first\r\n")
	complete := d.nextSync()
	served.kill()
	testnet.Eventually(t, "the connection is closed", func() bool { return d.server.Stats().Current == 0 })
	if err := d.server.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	complete()
	if n := len(d.server.loops.all[0].inbox); n > 0 {
		t.Errorf("%d functions were posted to a closed loop", n)
	}
}
