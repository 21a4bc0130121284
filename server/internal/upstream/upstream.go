// Package upstream is the store of a sidecar. It decides hot keys with borrowed tokens, and forwards other limiter
// commands to a server or a cluster. Sessions, gateways, users and failure modes are those of any server.
//
// A decision is sent again only if a node says that it has not run it. If no node has, its outcome is
// store.NotApplied. If it was sent and no reply came, it is store.Unknown.
package upstream

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// Options are all required, but User, Password, Dial and Follows. Only that needs Rules.
type Options struct {
	Addrs          []string // nodes of one cluster: host:port, tls:host:port or unix:/path
	User, Password string
	TLS            *tls.Config   // for addresses with tls:
	Timeout        time.Duration // for finding a node, and again for its reply or another sign of life
	Sidecars       int           // that share each limit in mode local

	Keyspace *engine.Keyspace // receives the upstream's policies and revision
	Log      *slog.Logger
	Dial     network.DialFunc

	Follows []revision.Kind // the rules that are taken from the upstream
	Rules   *rules.Catalog  // follows Keyspace
}

// Store is a store.Store that may decide a part of a batch: see ask.Asker.Partial. Make it with New, then Start and
// Close it. Its methods are safe for concurrent use.
type Store struct {
	// Now is the time of the sidecar's decisions, unix ns. It may be replaced before the first request.
	Now func() int64

	o        Options
	name     string
	password atomic.Pointer[string]
	tls      atomic.Pointer[tls.Config]
	connect  func(ctx context.Context, addr string) (nc, socket net.Conn, err error) // open, but in tests

	table  *command.Table
	served []bool // by the index of a command
	failed func(cmd int32, reply []byte)

	route       atomic.Pointer[route]
	borrower    *borrow.Borrower
	scratchPool sync.Pool // of *work

	inFlightBytes atomic.Int64 // bytes of commands that wait for the upstream

	listHash       [sha256.Size]byte // of the policies that were read last
	listErr        error             // what was wrong with them
	policiesRead   atomic.Pointer[time.Time]
	following      atomic.Pointer[followedRevision]
	rulesKnown     atomic.Bool // the upstream has said which rules it has, if any
	lacksRevisions atomic.Bool // it knows no revisions
	pollDenied     atomic.Bool // the last poll was

	problem, degraded, full     atomic.Pointer[problem]
	deniedAt                    atomic.Pointer[time.Time] // of the last decision with NOPERM
	forwarded, connects, errors atomic.Int64

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	mu      sync.Mutex // orders spawn and cancel
	running sync.WaitGroup
}

var _ store.Store = (*Store)(nil)

// New makes a store that does not connect yet.
func New(o Options) *Store {
	s := &Store{o: o, name: strings.Join(o.Addrs, ",")}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.connect, s.Now = s.openSocket, func() int64 { return time.Now().UnixNano() }
	s.SetPassword(o.Password)
	s.SetTLS(o.TLS)
	s.problem.Store(new(problem))
	s.degraded.Store(new(problem))
	s.full.Store(new(problem))
	s.policiesRead.Store(new(time.Time))
	s.following.Store(&followedRevision{token: revision.NoToken})
	s.scratchPool.New = func() any { return s.newBatchScratch() }
	return s
}

// Start begins to connect. Call it before any other method but Close. table is that of the requests. failed is told
// of each error reply, as by command.Executor.
func (s *Store) Start(table *command.Table, failed func(cmd int32, reply []byte)) {
	s.table, s.failed = table, failed
	for _, c := range table.All {
		s.served = append(s.served, isServedBySidecar(c))
	}
	s.route.Store(&route{
		err:       errors.New("upstream " + s.name + " has not answered yet"),
		waitUntil: time.Now().Add(s.o.Timeout), replaced: make(chan struct{}),
	})
	s.spawn(s.monitorLoop)
	s.borrower = borrow.New(s.sendBorrows)
}

// Close returns the loans and closes the connections, within two seconds.
func (s *Store) Close() {
	if s.borrower != nil {
		s.borrower.Close()
	}
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.running.Wait()
}

// spawn starts a goroutine that Close waits for, or returns false after Close.
func (s *Store) spawn(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.running.Go(f)
	return true
}

// Update changes nothing: only the upstream has state.
func (s *Store) Update(context.Context, func(*engine.Tx)) error { return store.ErrNotLeader }

// SetPassword changes the password of new connections.
func (s *Store) SetPassword(password string) { s.password.Store(&password) }

// SetTLS changes the certificates of new connections.
func (s *Store) SetTLS(config *tls.Config) { s.tls.Store(config) }

// Name returns the addresses of the upstream, for messages.
func (s *Store) Name() string { return s.name }

// Sidecars returns how many share each limit in mode local.
func (s *Store) Sidecars() int { return s.o.Sidecars }

// Down says in one line why nothing can be forwarded, or is empty.
func (s *Store) Down() string { return s.route.Load().downReason() }

func (r *route) downReason() string {
	if r.node != nil {
		return ""
	}
	return collapseWhitespace(r.err.Error())
}

// Status is what INFO and the metrics show. Counts are since the start.
type Status struct {
	Node         string    // the address in use; empty: none
	Down         string    // why there is none
	Degraded     string    // why it has recently left some limits undecided
	Memory       string    // that its memory is nearly full
	Connects     int64     // how often a node was chosen
	Errors       int64     // denials, and policies that could not be read
	RecentError  string    // the last of those, for a minute
	PoliciesRead time.Time // zero: never

	Revision     revision.Revision // that it follows, with the documents of Follows
	Follows      string            // those kinds, with commas between them
	RulesProblem string            // why it does not enforce the rules of that revision

	Allowed, Refused int64 // requests that were decided here
	Forwarded        int64 // requests that the upstream has answered
	Borrows          int64 // BORROW commands
	Keys, Tokens     int64 // on loan now
}

// Status returns the state at about this time.
func (s *Store) Status() Status {
	r, loans := s.route.Load(), s.borrower.Stats()
	status := Status{
		Down: r.downReason(), Connects: s.connects.Load(), Errors: s.errors.Load(), PoliciesRead: *s.policiesRead.Load(),
		Allowed: loans.Allowed, Refused: loans.Refused, Forwarded: s.forwarded.Load(),
		Borrows: loans.Commands, Keys: loans.Keys, Tokens: loans.Tokens,
	}
	status.Revision, status.Follows, status.RulesProblem = revision.DecodeHead(s.o.Keyspace.Attachments()).Current, s.followedRuleKinds(), s.rulesProblem()
	if r.node != nil {
		status.Node = r.node.addr
	}
	status.RecentError, status.Degraded, status.Memory = s.problem.Load().textIfNewerThan(recentWindow), s.Degraded(), s.full.Load().textIfNewerThan(degradedFor)
	return status
}
