package router

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Run implements store.Store. In a sharded cluster, it blocks until the outcome is known, and may decide only some
// requests of the batch: see dispatch.Asker.Partial. Requests for the same slot run in order.
func (r *Router) Run(b *store.Batch) bool {
	if r.Shards() == nil {
		return r.Group.Run(b)
	}
	c := r.newBatchRunner()
	c.run(b)
	c.free()
	return true
}

// Update implements store.Store. It briefly waits for the other shards to receive the change. Shards that miss it
// catch up on their own.
func (r *Router) Update(ctx context.Context, f func(*engine.Tx)) error {
	err := r.Group.Update(ctx, f)
	if err == nil {
		_ = r.DeliverCatalog(ctx)
	}
	return err
}

// result is the outcome of one request.
type result struct {
	reply   []byte // set if outcome is store.Decided
	outcome store.Outcome
	reason  store.Reason
}

func errorResult(line string) result {
	var w resp.Writer
	w.Error(line)
	return result{reply: w.B}
}

// ok reports whether the request was decided and its reply is not an error.
func (r *result) ok() bool { return r.outcome == store.Decided && r.reply[0] != '-' }

// batchRunner holds the state and reusable buffers for routing one batch.
type batchRunner struct {
	*Router
	timeoutStart      time.Time // when the decision timeout started
	timeoutResetsLeft int       // how many more times a busy shard may restart the timeout
	done              chan struct{}
	partsInFlight     atomic.Int32 // shard batches that have not completed

	parts         []*shardBatch // parts[:used] belong to the current round
	used          int
	keys          []uint16 // slots of the request that was classified last
	slots         []int    // the slot of each request in the pipeline, or anySlot or firstSlot
	pending       []int
	rejectedSlots []int // slots whose requests a shard has rejected and that are being retried
	results       []result
	replies       []byte // backing buffer for the replies in results
}

// maxTimeoutResets bounds the total wait when a slot's migration never completes and its old shard stays busy.
const maxTimeoutResets = 8

var runnerPool sync.Pool

func (r *Router) newBatchRunner() *batchRunner {
	c, _ := runnerPool.Get().(*batchRunner)
	if c == nil {
		c = &batchRunner{done: make(chan struct{}, 1)}
	}
	c.Router = r
	return c
}

// free drops the references to client data. It then returns c to the pool, unless c's buffers have grown too large.
func (c *batchRunner) free() {
	c.Router = nil
	clear(c.results[:cap(c.results)])
	keep := cap(c.replies) <= 4*store.ReplyBytes
	for _, p := range c.parts {
		clear(p.Requests[:cap(p.Requests)])
		keep = keep && cap(p.Out) <= 4*store.ReplyBytes
	}
	if keep {
		runnerPool.Put(c)
	}
}

func (c *batchRunner) run(b *store.Batch) {
	var counts [store.Unknown + 1]int
	w, n := resp.Writer{B: b.Out}, 0
	reasonsDiffer := false
	for n < len(b.Requests) && len(w.B)-len(b.Out) < store.ReplyBytes {
		c.timeoutStart, c.timeoutResetsLeft = time.Now(), maxTimeoutResets
		for _, r := range c.runNextRequestGroup(b, n) {
			n++
			switch r.outcome {
			case store.Decided:
				w.B = append(w.B, r.reply...)
			case store.NotApplied:
				w.Error(command.ErrDown(r.reason.String()))
			case store.Unknown:
				w.Error(command.ErrIndeterminate(r.reason.String()))
			}
			counts[r.outcome]++
			if r.outcome != store.Decided {
				isOtherReason := b.Why != "" && b.Why != r.reason.String()
				reasonsDiffer = reasonsDiffer || isOtherReason
				b.SetReason(r.reason)
			}
		}
	}
	// A NotApplied batch fails the rest of the pipeline with CLUSTERDOWN. Avoid that if only some shards are down,
	// since later keys may be on healthy shards.
	goesOn := (b.Continued || n < len(b.Requests)) && b.Reason().Cause == store.CauseSomeKeys
	b.Requests = b.Requests[:n]
	switch {
	case reasonsDiffer && b.Reason().Cause == store.CauseSomeKeys: // each request keeps the reason of its own shard
		b.Outcome, b.Out = store.Decided, w.B
	case counts[store.NotApplied] == n && !goesOn:
		b.Outcome = store.NotApplied
	case counts[store.Unknown] == n:
		b.Outcome = store.Unknown
	default:
		b.Outcome, b.Out = store.Decided, w.B
	}
}

// route is how a request gets to its shards.
type route uint8

const (
	toOwner    route = iota // to the owner of the request's slot, or any shard if it has no keys
	toCatalog               // to the first shard, and from there to all
	toOverride              // like toOwner, but the policy catalog may need an update first
	byLimits                // split by limit; independent requests run concurrently
	// Requests with the following routes run one at a time.
	byKeys
	toAll
	unlessGranted // like toCatalog, but only if no shard holds grants under the policy
	crossSlot
	notAtomic
)

// Pseudo-slots: anySlot is for a request without keys, and firstSlot for a request that must run on the first
// shard.
const (
	anySlot   = -1
	firstSlot = -2
)

func (c *batchRunner) classifyRequest(r *store.Request) (route, int) {
	cmd := c.Table.All[r.Cmd]
	var place command.Place
	c.keys, place = c.Table.Slots(cmd, r.Args, c.hasPolicy, c.keys[:0])
	whole := cmd.Flags&command.Atomic != 0 || cmd.Group == "transactions"
	switch one := command.OneSlot(c.keys); {
	case place == command.AnyShard:
		return toOwner, anySlot
	case place > command.BySlot && whole:
		return notAtomic, 0
	case place == command.InCatalog && cmd.Flags&command.ReadOnly != 0:
		return toOwner, firstSlot
	case place == command.InCatalog && cmd.FullName() == "policy|del" && len(r.Args) == 3:
		return unlessGranted, firstSlot
	case place == command.InCatalog:
		return toCatalog, firstSlot
	case place == command.EveryShard:
		return toAll, 0
	case one && (cmd.FullName() == "override|set" || cmd.FullName() == "grant" || cmd.FullName() == "erase|records"):
		return toOverride, int(c.keys[0])
	case one:
		return toOwner, int(c.keys[0])
	case whole:
		return crossSlot, 0
	case cmd.Policies != nil, cmd.Name == "settle":
		return byLimits, 0
	}
	return byKeys, 0
}

func (r *Router) hasPolicy(name []byte) bool { return r.Asker.State.Begin(0).Policy(name) != nil }

// runNextRequestGroup runs b.Requests[at], together with any following requests that can be batched with it. It
// returns at least one result. The results are valid until the next call.
func (c *batchRunner) runNextRequestGroup(b *store.Batch, at int) []result {
	requests := b.Requests[at:]
	how, slot := c.classifyRequest(&requests[0])
	if how == byLimits {
		return c.runCrossShardConcurrently(requests[:c.countIndependentRequests(requests, b.Unrelated)], b.Modes[min(at, len(b.Modes)):], b.Resent)
	}
	c.slots = append(c.slots[:0], slot)
	for i := 1; how < byKeys && i < len(requests); i++ {
		same, slot := c.classifyRequest(&requests[i])
		if same != how {
			break
		}
		c.slots = append(c.slots, slot)
	}
	requests = requests[:len(c.slots)]
	var one result
	switch r := &requests[0]; how {
	case toOwner:
		for i := range requests {
			if c.Table.All[requests[i].Cmd].Name == "exec" {
				c.prepareQueuedGrants(&requests[i])
			}
		}
		return c.runPipeline(requests, sendOptions{atomic: b.Atomic})
	case toCatalog:
		return c.propagateCatalogChanges(c.runPipeline(requests, sendOptions{}))
	case toOverride:
		return c.runOverridesAndGrants(requests)
	case byKeys:
		one = c.runMultiKeyCommand(r)
	case toAll:
		one = c.runOnAllShards(r, b.OwnShard)
	case unlessGranted:
		one = c.deletePolicy(r)
	case crossSlot:
		c.Counts.CrossSlot.Add(1)
		one = errorResult(command.ErrCrossSlot)
	case notAtomic:
		one = errorResult(command.ErrNotAtomic)
	}
	c.results = append(c.results[:0], one)
	return c.results
}

// propagateCatalogChanges delivers successful catalog changes to all shards. If delivery fails, their outcomes
// become store.Unknown.
func (c *batchRunner) propagateCatalogChanges(results []result) []result {
	if !slices.ContainsFunc(results, func(r result) bool { return r.ok() }) {
		return results
	}
	if err := c.DeliverCatalog(context.Background()); err != nil {
		for i := range results {
			if results[i].ok() {
				results[i] = result{outcome: store.Unknown, reason: store.CauseSomeKeys.Reason("the first shard has made the change, but it has not reached all other shards yet: " + err.Error())}
			}
		}
	}
	return results
}

var staleCatalogReply = string(errorResult(command.ErrEngine(engine.ErrCatalog)).reply)

// runOverridesAndGrants runs OVERRIDE SET and GRANT commands. The first such command for a policy also modifies the
// policy, which the key's shard cannot do. In that case the first shard modifies the policy, and the pipeline is
// retried from that command on, which preserves the order. ERASE RECORDS removes an address's overrides in the same way.
func (c *batchRunner) runOverridesAndGrants(requests []store.Request) []result {
	results := c.runPipeline(requests, sendOptions{})
	at := slices.IndexFunc(results, func(r result) bool { return string(r.reply) == staleCatalogReply })
	switch {
	case at < 0:
		return results
	case slices.ContainsFunc(results[at:], func(r result) bool { return r.outcome == store.Unknown }): // an unknown outcome must not be retried
		return convertStaleCatalogErrors(results)
	case at > 0:
		return results[:at]
	}
	c.timeoutStart, c.slots[0] = time.Now(), firstSlot
	prepared := c.runPipeline(requests[:1], sendOptions{prepare: true})
	if !prepared[0].ok() {
		return prepared
	}
	_ = c.DeliverCatalog(context.Background()) // if the key's shard misses the change, the retry reports it
	c.timeoutStart = time.Now()
	_, c.slots[0] = c.classifyRequest(&requests[0])
	return convertStaleCatalogErrors(c.runPipeline(requests[:1], sendOptions{}))
}

// convertStaleCatalogErrors replaces each staleCatalogReply in results with a NotApplied outcome.
func convertStaleCatalogErrors(results []result) []result {
	for i := range results {
		if string(results[i].reply) == staleCatalogReply {
			results[i] = result{outcome: store.NotApplied, reason: store.CauseSomeKeys.Reason("the key's shard has not received the updated policy yet")}
		}
	}
	return results
}
