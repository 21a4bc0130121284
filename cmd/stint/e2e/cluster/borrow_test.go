//go:build unix

package cluster

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// sharedBucket is a token bucket that borrowers share.
type sharedBucket struct {
	policy, key         string
	capacity, perSecond int64
}

// A calm load is 40 % and 48 % of these rates. The first has a long horizon, for large loans; the second has the default.
var (
	apiBucket    = sharedBucket{"api", "all", 2000, 3000}
	tenantBucket = sharedBucket{"tenant", "acme", 800, 1000}
)

// fleet is the clients of a server.
type fleet struct {
	*testbed
	r         *rand.Rand
	all       []*borrower
	borrowing []*borrower // with Options.Borrow
	plain     []*borrower // without
	both      []*borrower // those that use LimitAll
}

// lendingRound is what happens between a full bucket with idle loans and an empty one.
type lendingRound struct {
	name string
	run  func()
}

// crashRounds are the rounds that need no real process. crash kills the server that decides, and restarts it.
func (f *fleet) crashRounds(crash func()) []lendingRound {
	return []lendingRound{
		{"borrowers are killed with an idle loan and in a surge", func() {
			f.restartOne()
			f.drain(f.all)
			f.restartOne()
		}},
		{"the server is killed as a surge meets idle loans", func() {
			for _, b := range f.all {
				b.set(surge)
			}
			crash()
		}},
		{"the server is killed with an empty bucket", func() {
			f.drain(f.all)
			crash()
		}},
		{"a surge meets idle loans", func() {}},
		{"the second limit of LimitAll runs out first", func() { f.drain(f.both) }},
	}
}

// lendThrough runs each round once, in random order, and checks what the clients have allowed. A surplus shows only if
// the bucket goes from full to empty around it.
func (f *fleet) lendThrough(rounds ...lendingRound) {
	defer f.check() // also if a round gives up
	for _, i := range f.r.Perm(len(rounds)) {
		f.awaitLoans()
		f.awaitFull(int64(len(f.borrowing)))
		f.T.Logf("%s: %s", time.Now().Format(time.StampMilli), rounds[i].name)
		rounds[i].run()
		f.drain(f.all)
	}
	f.awaitLoans()
}

func (b sharedBucket) define(options ...string) []string {
	return append([]string{"POLICY", "SET", b.policy, "token-bucket", strconv.FormatInt(b.capacity, 10), fmt.Sprintf("%d/s", b.perSecond)}, options...)
}

// startFleet defines the policies and starts clients of all nodes.
func (b *testbed) startFleet(run func(*testbed, *borrower)) *fleet {
	b.Nodes[0].Must(apiBucket.define("BORROW", "250ms")...)
	b.Nodes[0].Must(tenantBucket.define()...)
	f := &fleet{testbed: b, r: seeded(b.T)}
	for _, role := range []borrowerRole{
		{Mode: client.Error, Borrow: true, Both: true},
		{Mode: client.Closed, Borrow: true, Both: true},
		{Mode: client.Error, Borrow: true},
		{Mode: client.Closed, Borrow: true},
		{Mode: client.Error},
	} {
		for _, i := range f.r.Perm(len(b.Nodes)) {
			role.Addrs = append(role.Addrs, b.Nodes[i].Addr())
		}
		one := &borrower{role: role}
		one.start = func() { one.role.Seed = f.r.Uint64(); run(b, one) }
		one.start()
		f.all = append(f.all, one)
	}
	f.both, f.borrowing, f.plain = f.all[:2], f.all[:4], f.all[4:]
	return f
}

func (f *fleet) restartOne() {
	b := f.borrowing[f.r.IntN(len(f.borrowing))]
	b.kill()
	b.start()
}

// awaitLoans lowers the load below the limits, and waits until every borrower allows requests from a loan.
func (f *fleet) awaitLoans() {
	for _, b := range f.all {
		b.set(calm)
	}
	f.Eventually("every borrower allows requests from a loan", risen(f.borrowing, func(b *borrower) int64 { return b.local.Load() }))
}

// drain raises the load of group above the limits, and waits until each of them is refused. The costs grow meanwhile,
// because a slow machine decides too few small ones to outrun the refill.
func (f *fleet) drain(group []*borrower) {
	refused := risen(group, func(b *borrower) int64 { return b.refused.Load() })
	for d, end := surge, time.Now().Add(patience); time.Now().Before(end); d.most = min(2*d.most, apiBucket.capacity) {
		for _, b := range group {
			b.set(d)
		}
		if testnet.Await(time.Second, refused) {
			return
		}
	}
	f.T.Fatalf("after %v of surge, not every client is refused", patience)
}

// risen is the condition that a count has risen by 30 for each of group.
func risen(group []*borrower, count func(*borrower) int64) func() bool {
	goal := map[*borrower]int64{}
	for _, b := range group {
		goal[b] = count(b) + 30
	}
	return func() bool { return !slices.ContainsFunc(group, func(b *borrower) bool { return count(b) < goal[b] }) }
}

// awaitFull waits until each bucket has at most so many loans, and has refilled all that is not on loan. A slow leader
// decides other requests in the batch of each INSPECT, so 20 more tokens may be missing after each second.
func (f *fleet) awaitFull(loans int64) {
	for _, b := range []sharedBucket{apiBucket, tenantBucket} {
		begun := time.Now()
		f.Eventually(fmt.Sprintf("bucket %s is full but for %d loans", b.policy, loans), func() bool {
			reply, err := f.Nodes[0].Do("INSPECT", b.policy+":"+b.key)
			pairs, kept := reply.([]any)
			if !kept { // it is full and has no loans
				return err == nil
			}
			fields := map[any]int64{}
			for i := 0; i+1 < len(pairs); i += 2 {
				fields[pairs[i]], _ = pairs[i+1].(int64)
			}
			missing := b.capacity - fields["remaining"] - fields["lent"]
			return fields["loans"] <= loans && missing <= 20*int64(time.Since(begun)/time.Second)
		})
	}
}

// check ends the clients, and compares what they have allowed with the limits.
func (f *fleet) check() {
	for _, b := range f.all {
		b.kill()
	}
	for bucket, users := range map[sharedBucket][]*borrower{apiBucket: f.all, tenantBucket: f.both} {
		var uses []use
		var local int64
		for _, b := range users {
			uses, local = append(uses, b.uses...), local+b.local.Load()
		}
		w := bucket.fullest(uses)
		report := f.T.Logf
		if w.level > bucket.capacity {
			report = f.T.Errorf
		}
		report("%s: %d uses, %d of them local. The reference bucket holds up to %d of %d tokens: %d were used in %v from %s",
			bucket.policy, len(uses), local, w.level, bucket.capacity, w.cost, time.Duration(w.after-w.before), time.Unix(0, w.before).Format(time.StampMilli))
	}
}

// peak is the uses of a window as one, and by how many tokens they exceed its refill, rounded up.
type peak struct {
	use
	level int64
}

// fullest returns the window with the highest level. It counts only uses that lie wholly inside, so a slow machine
// can hide a surplus but cannot make one up.
func (b sharedBucket) fullest(uses []use) (worst peak) {
	slices.SortFunc(uses, func(a, b use) int { return cmp.Compare(a.after, b.after) })
	for _, first := range uses {
		from, _ := slices.BinarySearchFunc(uses, first.before, func(u use, at int64) int { return cmp.Compare(u.after, at) })
		var tokens int64
		for _, u := range uses[from:] {
			if u.before < first.before {
				continue
			}
			tokens += u.cost
			if level := tokens - b.perSecond*(u.after-first.before)/int64(time.Second); level > worst.level {
				worst = peak{use{first.before, u.after, tokens}, level}
			}
		}
	}
	return worst
}

func TestTheReferenceBucketIsExact(t *testing.T) {
	const s = int64(time.Second)
	for _, c := range []struct {
		name  string
		uses  []use
		level int64
	}{
		{"at once", []use{{s, s, 6}, {s, s, 5}}, 11},
		{"a token has refilled", []use{{0, 0, 10}, {s, s, 1}}, 10},
		{"a nanosecond before that", []use{{0, 0, 10}, {s - 1, s - 1, 1}}, 11},
		{"a slow call may have been decided late", []use{{0, 0, 10}, {0, 5 * s, 5}}, 10},
		{"or early", []use{{5 * s, 5 * s, 10}, {0, 5 * s, 5}}, 10},
		{"but not outside its interval", []use{{2 * s, 2 * s, 10}, {0, 4 * s, 5}}, 11},
		{"idle time is not saved up", []use{{0, 0, 1}, {99 * s, 99 * s, 10}, {100 * s, 100 * s, 2}}, 11},
	} {
		if got := (sharedBucket{perSecond: 1}).fullest(c.uses); got.level != c.level {
			t.Errorf("%s: %+v, want the level %d", c.name, got, c.level)
		}
	}
}
