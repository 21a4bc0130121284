package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/engine/share"
)

// Client calls one server, or the nodes of one cluster. Make it with New.
type Client struct {
	nodes       []*conn.Link
	currentNode atomic.Uint32    // which node is asked, modulo their number
	dialer      *conn.Dialer     // nil with Options.Redis
	direct      *directTransport // nil without Options.Direct
	timeout     time.Duration
	mode        Mode
	breaker     breaker
	counts      callCounts
	local       *localLimiter    // nil but in mode Local
	loans       *borrow.Borrower // nil without Options.Borrow

	minFailureWait   time.Duration  // the shortest wait for a reply that counts as the server's failure
	learner          *policyLearner // nil but in the modes Local and Policy
	closedPolicies   sync.Map       // the names, by failureModeKey, that mode Policy denies
	failOpenLoggedAt atomic.Int64   // see logFailOpenError, ns since epoch

	retry         time.Duration
	noIDsUntil    atomic.Int64 // the server is taken to be too old for IDs until then, ns since epoch
	noCheckUntil  atomic.Int64 // the same for CHECK, which the user may also lack
	oldNodes      oldNodes
	retriedLeases retriedLeases
	closing       chan struct{} // closed by Close, before the connections

	queue        settlementQueue
	reporter     unsettledReporter
	flushTimeout time.Duration

	denials share.Denials
	tiers   tieredPolicySet

	middleware atomic.Value // see admit.Shared

	failedAt []atomic.Int64 // when each node last left a call undecided, ns since epoch
	epoch    time.Time

	running   context.Context // ends in Close, after the flush
	stop      context.CancelFunc
	worker    sync.WaitGroup
	closeOnce sync.Once
	closed    chan struct{} // closed when Close has ended the connections
}

// New makes a client. It does not connect yet. Errors are about the options.
func New(o Options) (*Client, error) {
	if o.Dial == nil {
		return newClient(o, new(net.Dialer).DialContext)
	}
	if len(o.Addrs) == 0 {
		o.Addrs = []string{"localhost:6390"}
	}
	return newClient(o, o.Dial)
}

// newClient is New with the means to connect.
func newClient(o Options, dial conn.DialFunc) (*Client, error) {
	minFailureWait := cmp.Or(o.Timeout/2, defaultMinFailureWait)
	if err := o.validateAndSetDefaults(); err != nil {
		return nil, err
	}
	c := &Client{
		timeout: o.Timeout,
		mode:    o.Mode,
		retry:   o.Retry,
		closing: make(chan struct{}),
		closed:  make(chan struct{}),

		epoch:          time.Now().Add(-time.Hour), // so that 0 is long ago
		minFailureWait: minFailureWait,
		flushTimeout:   o.FlushTimeout,
		reporter:       unsettledReporter{callback: o.OnUnsettled, maxBacklog: defaultMaxUnsettled + min(o.MaxUnsettled, math.MaxInt32/2)},
	}
	c.queue = settlementQueue{client: c, size: o.MaxUnsettled}
	c.breaker = breaker{maxFailures: o.Failures, pause: o.Pause, mode: o.Mode, onChange: o.OnChange}
	if o.Direct != nil {
		server, ok := o.Direct.Direct().(directServer)
		if !ok {
			return nil, errors.New("client: Direct must be an *embedded.Server")
		}
		c.direct = &directTransport{server: server, epoch: time.Now()}
	}
	ctx, stop := context.WithCancel(context.Background())
	c.running, c.stop = ctx, stop
	if o.Mode == Local {
		var err error
		c.local, err = newLocalLimiter(o.Instances, o.Policies)
		if err != nil {
			stop()
			return nil, err
		}
		c.local.noServer = o.Redis == nil && o.Direct == nil && len(o.Addrs) == 0
		c.local.soleInstance = c.local.noServer && o.Instances <= 1
		c.worker.Go(func() { c.local.runExpirySweep(ctx) })
		c.startPolicyLearner(specRefresh, c.learnPolicySpec)
	}
	if o.Mode == Policy {
		c.startPolicyLearner(modeRefresh, c.learnFailureMode)
	}
	c.addNodes(&o, dial)
	c.failedAt = make([]atomic.Int64, len(c.nodes))
	c.oldNodes.rejections = make([]atomic.Pointer[rejection], len(c.nodes))
	if o.Borrow && (len(c.nodes) > 0 || c.direct != nil) {
		c.loans = borrow.New(c.sendBorrowCommands)
	}
	return c, nil
}

// addNodes makes a link for Options.Redis, or one for each of Options.Addrs.
func (c *Client) addNodes(o *Options, dial conn.DialFunc) {
	if o.Redis != nil {
		c.nodes = append(c.nodes, conn.WrapRedis(o.Redis))
		return
	}
	c.dialer = conn.NewDialer(c.running, conn.Config{
		Dial:     dial,
		TLS:      o.TLS,
		Username: o.Username,
		Password: o.Password,
		Timeout:  o.Timeout,
		Failover: len(o.Addrs) > 1,
	})
	for _, addr := range o.Addrs {
		c.nodes = append(c.nodes, c.dialer.NewLink(addr))
	}
}

// Close returns borrowed tokens, flushes the queue of final costs, and ends all connections and all work in the background.
// It then waits for OnUnsettled to get what is left. The flush and that wait together take up to FlushTimeout.
//
// The mode applies to calls that are under way or come later. Close may be called again.
func (c *Client) Close() error {
	first := false
	c.closeOnce.Do(func() { first = true })
	if !first {
		<-c.closed
		return nil
	}
	deadline := time.Now().Add(c.flushTimeout)
	giveUp := deadline
	if c.reporter.callback != nil {
		giveUp = deadline.Add(-c.flushTimeout / 10)
	}
	close(c.closing)
	if c.loans != nil {
		c.loans.Close()
	}
	stopped := c.queue.flush(giveUp)
	err := c.disconnect() // which also ends a pipeline that waits for its reply
	if stopped != nil {
		<-stopped
	}
	close(c.closed)
	c.reporter.awaitDelivery(deadline)
	return err
}

func (c *Client) disconnect() error {
	if c.direct != nil {
		c.direct.closed.Store(true)
	}
	c.stop()
	defer c.worker.Wait() // last, because only a closed connection ends the wait for a reply
	if c.dialer == nil {
		return nil
	}
	var errs []error
	for _, n := range c.nodes {
		if err := n.Close(); !errors.Is(err, redis.ErrClosed) {
			errs = append(errs, err)
		}
	}
	c.dialer.Close()
	return errors.Join(errs...)
}

// Mode is that of the Options.
func (c *Client) Mode() Mode { return c.mode }
