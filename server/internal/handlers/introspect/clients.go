package introspect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/pubsub"
)

// Client is the view of a connection that other connections can read, as for CLIENT LIST. Only a connection's own
// goroutine may read its live state, so that goroutine publishes a snapshot after each change. The values that
// change with every batch are packed into one atomic word.
type Client struct {
	id       uint64
	snapshot atomic.Pointer[connState] // the latest published state
	last     atomic.Uint64             // high bits: the last command's start (Ticks, in ms); low bits: its index plus 1; 0 before the first command
	killed   atomic.Bool               // the connection is being closed, by CLIENT KILL or an ACL reload
}

// connState is a copy of a connection's state that any goroutine may read.
type connState struct {
	command.Conn
	channels, patterns int // subscription counts
}

// snapshotConn copies the state of conn. It must run on the connection's goroutine.
func snapshotConn(conn *command.Conn) connState {
	state := connState{Conn: *conn}
	if sub, ok := conn.Inbox.(*pubsub.Subscriber); ok {
		state.channels, state.patterns = sub.Counts()
	}
	return state
}

func (c *connState) isSubscribed() bool { return c.channels+c.patterns > 0 }

// flags returns the connection's flag letters for CLIENT LIST.
func (c *connState) flags() string {
	flags := ""
	for _, f := range []struct {
		set    bool
		letter string
	}{{c.isSubscribed(), "P"}, {c.Tracking, "t"}, {c.NoEvict, "e"}, {c.NoTouch, "T"}, {c.Unix, "U"}} {
		if f.set {
			flags += f.letter
		}
	}
	return cmp.Or(flags, "N")
}

// commandIndexBits is the number of low bits in Client.last that hold the command index.
const commandIndexBits = 16

// clientRegistry holds the connections that have a session. The zero value is ready to use, and is safe for
// concurrent use.
type clientRegistry struct {
	mu  sync.Mutex
	all map[uint64]*Client
}

// Join adds a new connection to the list of clients.
func (s *Server) Join(c *command.Conn) *Client {
	client := &Client{id: c.ID}
	client.publishSnapshot(c)
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	if s.clients.all == nil {
		s.clients.all = map[uint64]*Client{}
	}
	s.clients.all[c.ID] = client
	return client
}

// Leave removes a connection from the client list. It is safe to call for a connection that is not in the list.
func (s *Server) Leave(c *Client) {
	s.endBackup(c.id)
	s.endRestoreUpload(c.id)
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	if s.clients.all[c.id] == c {
		delete(s.clients.all, c.id)
	}
}

// list returns the current connections, the oldest first.
func (l *clientRegistry) list() []*Client {
	l.mu.Lock()
	list := slices.Collect(maps.Values(l.all))
	l.mu.Unlock()
	slices.SortFunc(list, func(a, b *Client) int { return cmp.Compare(a.id, b.id) })
	return list
}

// ClientIDs returns the IDs of the current connections.
func (s *Server) ClientIDs() []uint64 {
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	return slices.Collect(maps.Keys(s.clients.all))
}

// killRevokedClients closes the connections that a reload of the ACL file no longer allows. Their sessions would
// otherwise notice the change only at their next command.
func (s *Server) killRevokedClients(old *acl.Set) {
	now := s.Users.Current()
	for _, client := range s.clients.list() {
		conn := client.snapshot.Load()
		if was := old.Find(conn.User); conn.Authenticated && was != nil && s.Kill != nil && !now.Find(conn.User).Succeeds(was, conn.isSubscribed()) {
			client.killed.Store(true)
			s.Kill(client.id)
		}
	}
}

// publishSnapshot makes the connection's state visible to other goroutines, if the state has changed.
func (c *Client) publishSnapshot(conn *command.Conn) {
	if shown, state := c.snapshot.Load(), snapshotConn(conn); shown == nil || *shown != state {
		now := state // only this copy escapes to the heap, so an unchanged state does not allocate
		c.snapshot.Store(&now)
	}
}

// Begin records for CLIENT LIST that the connection has started the command with index cmd. at is the start time,
// from Ticks. For a batch, cmd is the last command. Begin costs one atomic store.
func (c *Client) Begin(cmd int32, at int64) {
	c.last.Store(uint64(at/1e6)<<commandIndexBits | uint64(cmd+1))
}

// formatClientList returns a line for each matching connection.
func (s *Server) formatClientList(c *command.ConnCtx, match func(*Client) bool) string {
	var b strings.Builder
	for _, client := range s.clients.list() {
		if match(client) {
			b.WriteString(s.formatClientLine(client, c.Conn))
		}
	}
	return b.String()
}

// formatClientLine returns c's line for CLIENT LIST and CLIENT INFO, or "" if c has just closed. me is the calling
// connection, whose live state is used instead of its snapshot. Times are in whole seconds. Redis fields that do
// not apply to stint are omitted.
func (s *Server) formatClientLine(c *Client, me *command.Conn) string {
	conn := *c.snapshot.Load()
	if c.id == me.ID {
		conn = snapshotConn(me)
	}
	now := s.Now()
	age := max(0, now.Sub(conn.Created))
	last, idle := "NULL", age
	if n := c.last.Load(); n != 0 {
		last = s.Commands.All[n&(1<<commandIndexBits-1)-1].FullName()
		idle = time.Duration(max(0, Ticks()-int64(n)>>commandIndexBits*1e6))
	}
	outputMemory, totals := "", ""
	if s.ConnTraffic != nil {
		t, exists := s.ConnTraffic(c.id)
		if !exists {
			return ""
		}
		outputMemory = fmt.Sprintf(" omem=%d", t.Held)
		totals = fmt.Sprintf(" tot-net-in=%d tot-net-out=%d tot-cmds=%d", t.BytesIn, t.BytesOut, t.Commands)
	}
	return fmt.Sprintf("id=%d addr=%s laddr=%s name=%s age=%d idle=%d flags=%s db=%d sub=%d psub=%d ssub=0 multi=-1%s cmd=%s user=%s redir=%d resp=%d lib-name=%s lib-ver=%s%s\n",
		c.id, conn.Addr, conn.LocalAddr, conn.Name, int64(age.Seconds()), int64(idle.Seconds()), conn.flags(), conn.DB,
		conn.channels, conn.patterns, outputMemory, last, acl.ClientOf(&conn.Conn).User, trackingRedirectID(conn.Tracking), conn.Proto, conn.LibName, conn.LibVer, totals)
}
