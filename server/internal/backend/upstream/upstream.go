// Package upstream is the store of a sidecar. It decides hot keys with borrowed tokens, and forwards other limiter
// commands to a server or a cluster. Sessions, gateways, users and failure modes work as on any server.
//
// Once a request has been sent, this package resends it only if the node reports that the request did not run. If
// no node ran the request, the outcome is store.NotApplied. If the request was sent but got no reply, the outcome
// is store.Unknown.
package upstream

import (
	"cmp"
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
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// Options configures a Store. All fields are required except User, Password, TLS, Dial and Follows. Rules is needed
// only with Follows.
type Options struct {
	Addrs          []string // nodes of one cluster: host:port, tls:host:port or unix:/path
	User, Password string
	TLS            *tls.Config   // used for addresses with the tls: prefix
	Timeout        time.Duration // see Store.Timeout
	Sidecars       int           // number of sidecars that share each limit in the "local" failure mode

	Keyspace *engine.Keyspace // receives the upstream's policies and revision
	Log      *slog.Logger
	Dial     network.DialFunc

	Follows []revision.Kind // the kinds of rules to take from the upstream
	Rules   *rules.Catalog  // the rules of the revision in Keyspace
}

// Store is a sidecar's store.Store. It may decide only some requests of a batch: see dispatch.Asker.Partial. Create it
// with New, then call Start and finally Close. Its methods are safe for concurrent use.
type Store struct {
	// Now returns the time for the sidecar's decisions, in Unix nanoseconds. It may be replaced before the first
	// request.
	Now func() int64

	o        Options
	name     string
	password atomic.Pointer[string]
	tls      atomic.Pointer[tls.Config]
	connect  func(ctx context.Context, addr string) (nc, socket net.Conn, err error) // openSocket, unless replaced by a test

	table  *command.Table
	served []bool // isServedBySidecar for each command index
	failed func(cmd int32, reply []byte)

	route       atomic.Pointer[route]
	borrower    *borrow.Borrower
	scratchPool sync.Pool // holds *batchScratch

	inFlightBytes atomic.Int64 // total size of the commands awaiting a reply from the upstream

	listHash     [sha256.Size]byte // hash of the last policy list
	listErr      error             // error from installing the last policy list
	policiesRead atomic.Pointer[time.Time]
	following    atomic.Pointer[followedRevision]
	rulesKnown   atomic.Bool // the upstream has said which rules it has, if any
	pollDenied   atomic.Bool // the last poll lacked permissions

	problem, degraded, full     atomic.Pointer[problem]
	silence                     atomic.Pointer[problem]   // see detectSilence
	deniedAt                    atomic.Pointer[time.Time] // when a check last hit NOPERM or an unavailable shard
	forwarded, connects, errors atomic.Int64

	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	mu      sync.Mutex // serializes spawn with cancel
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
	s.silence.Store(new(problem))
	s.policiesRead.Store(new(time.Time))
	s.following.Store(&followedRevision{token: revision.NoToken})
	s.scratchPool.New = func() any { return s.newBatchScratch() }
	return s
}

// Start begins connecting. Call it before sending requests or reading the store's status. table is the command
// table that requests refer to. failed is called for each error reply, as in command.Executor.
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

// Close gives borrowed tokens back to the upstream and closes the connections. It takes at most two seconds.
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

// Sidecars returns the number of sidecars that share each limit in the "local" failure mode.
func (s *Store) Sidecars() int { return s.o.Sidecars }

// Down returns a one-line reason if no upstream node is available, and "" otherwise.
func (s *Store) Down() string { return s.route.Load().downReason() }

func (r *route) downReason() string {
	if r.node != nil {
		return ""
	}
	return collapseWhitespace(r.err.Error())
}

// Status holds the sidecar's state for INFO and metrics. Counters are cumulative since startup.
type Status struct {
	Node         string    // address of the current node; empty if none is available
	Down         string    // why no node is available
	Degraded     string    // why the upstream recently left some limits undecided, or checks waiting on a silent connection
	Memory       string    // a warning if the upstream's memory is nearly full
	Connects     int64     // how often a node was chosen
	Errors       int64     // number of permission errors and failures to read the configuration
	RecentError  string    // the last such error, if under a minute old
	PoliciesRead time.Time // when the policies were last read; zero if never

	Revision     revision.Revision // the revision followed, with documents of the kinds in Follows
	Follows      string            // comma-separated kinds of rules taken from the upstream
	RulesProblem string            // why the sidecar does not enforce the rules of Revision

	Allowed, Refused int64 // requests allowed and denied locally, from loans
	Forwarded        int64 // forwarded requests with the outcome store.Decided
	Borrows          int64 // number of BORROW commands sent
	Keys, Tokens     int64 // open loans, and the unused tokens in them
}

// Status returns the sidecar's current state. The fields are not read atomically.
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
	status.RecentError = s.problem.Load().textIfNewerThan(recentWindow)
	status.Degraded = cmp.Or(s.Degraded(), s.silenceReason()) // Store.Degraded omits silence, because it affects the failure modes
	status.Memory = s.full.Load().textIfNewerThan(degradedFor)
	return status
}
