//go:build unix

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// Applications use the Go client as its manual says, mostly with its defaults. Unlike the billers, they never repeat a
// call, and call Settle once.

const (
	monthlyLimit = 15_000 // only the first customer reaches it
	regulars     = 30     // customers; others come just once
	jobsEach     = 60     // of an application around one month end
)

// billedQuotas are the policies whose usage is exported. A job is one visit, and uses tokens.
var billedQuotas = []string{"tokens", "visits"}

// application is a process with one client.
type application struct {
	*system
	name     string
	monthEnd *monthEnd
	client   *client.Client
	quotas   []string
	ownIDs   bool // it names its requests, and so has to cancel them after an error
}

type applications struct {
	all        []*application
	working    sync.WaitGroup // jobs, until they have called Settle
	cancelling sync.WaitGroup // requests with own IDs
}

// estimateOf is the same for all requests of a key, because the client's callback cannot say which failed request it means.
func estimateOf(quota string, customer int) int64 {
	if quota == "visits" {
		return 1
	}
	return 900 + int64(customer%100)
}

// startApplications starts three, which prefer different nodes.
func (s *system) startApplications(d dice, m *monthEnd) *applications {
	apps := &applications{all: []*application{
		{name: "plain", quotas: billedQuotas[:1]},
		{name: "two-quotas", quotas: billedQuotas},
		{name: "own-ids", quotas: billedQuotas[:1], ownIDs: true},
	}}
	s.callers = nil
	first := d.IntN(3)
	for i, a := range apps.all {
		at := (first + i) % len(s.shards[0])
		nodes := slices.Concat(s.shards[0][at:], s.shards[0][:at])
		if i == first && s.sidecars != nil {
			nodes = s.sidecars
		}
		a.system, a.monthEnd = s, m
		a.connect(nodes)
		for n := range jobsEach {
			job, id := newDice(d.Uint64(), 0), fmt.Sprint(m.date.Month(), n)
			apps.working.Go(func() { a.work(job, id, &apps.cancelling) })
		}
	}
	return apps
}

func (a *application) connect(nodes harness.Group) {
	var err error
	options := client.Options{Addrs: nodes.Addrs(), Dial: a.Dialer(a.name), OnUnsettled: a.noteUnsettled}
	if a.ownIDs { // giving up at once lets a cancellation overtake the request that a frozen node still holds
		options.Retry = -1
	}
	a.client, err = client.New(options)
	if err != nil {
		a.T.Fatal(err)
	}
	a.T.Cleanup(func() { _ = a.client.Close() })
	a.callers = append(a.callers, &caller{name: a.name}) // a machine that faults cut off too
}

func (apps *applications) closeClients() {
	var closing sync.WaitGroup
	for _, a := range apps.all {
		if !a.ownIDs { // it is still cancelling, which is its own duty
			closing.Go(func() { _ = a.client.Close() })
		}
	}
	closing.Wait()
}

// exit waits for the last job. It leaves what is still queued to Close.
func (apps *applications) exit() {
	apps.working.Wait()
	apps.cancelling.Wait()
	for _, a := range apps.all {
		_ = a.client.Close()
	}
}

// work reserves an estimate, works, and settles the real cost.
func (a *application) work(d dice, id string, cancelling *sync.WaitGroup) {
	customer := pick(d, 0, d.IntN(regulars), d.IntN(regulars), d.IntN(regulars), d.IntN(regulars), regulars+d.IntN(5000))
	var requests []client.Request
	var charges []*charge
	for _, quota := range a.quotas {
		c := &charge{quota: quota, customer: fmt.Sprintf("c%04d", customer), estimate: estimateOf(quota, customer), app: a}
		requests, charges = append(requests, client.For(quota, c.customer, client.Cost(c.estimate))), append(charges, c)
	}
	var options []client.Option
	if a.ownIDs {
		options = append(options, client.ID(id))
	}

	<-time.After(d.between(0, workTime))
	begin, known := a.calendar(), a.accounts.haveHistories(charges)
	r, err := a.client.Reserve(context.Background(), requests, options...)
	for i, c := range charges {
		c.begin, c.end, c.outcome = begin, a.calendar(), fmt.Sprint(err)
		if err == nil {
			c.id, c.outcome, c.ran = r.ID, r.Each[i].Reason, r.Allowed
		}
	}
	a.accounts.add(charges)
	a.judgeReservation(charges[0], known, err)
	switch {
	case err != nil && a.ownIDs:
		cancelling.Go(func() { a.cancel(id, charges[0]) })
	case err != nil:
	case !r.Allowed:
		_ = r.Cancel() // the export shows whether it has
	default:
		<-time.After(d.between(0, pick(d, time.Second, 5*time.Second, 15*time.Second)))
		a.settle(d, r, charges)
	}
}

// judgeReservation wants full memory to turn away only keys without a history.
func (a *application) judgeReservation(c *charge, known bool, err error) {
	h := a.history
	undecided := err != nil || c.byFailureMode()
	switch flooded := a.accounts.isFlooded(); {
	case known && (errors.Is(err, client.ErrOOM) || (undecided && a.monthEnd.calm)):
		h.violate(crowdedOut, "%v", c)
	case err != nil && !errors.Is(err, client.ErrOOM) && !errors.Is(err, client.ErrUnavailable):
		h.violate(unexpected, "%v", c)
	case flooded && a.monthEnd.calm && undecided:
		h.noteBilling(newcomerWithoutRoom)
	case flooded && known && !undecided && c.begin.After(a.monthEnd.date):
		h.noteBilling(regularInFullMemory)
	case c.byFailureMode():
		h.noteBilling(allowedInOutage)
	case c.outcome == "quota":
		h.noteBilling(deniedByQuota)
	}
}

func (a *application) settle(d dice, r *client.Reservation, charges []*charge) {
	var costs []int64
	for _, c := range charges {
		c.cost = c.estimate
		if c.quota == "tokens" {
			c.cost = pick(d, 0, d.Int64N(c.estimate), d.Int64N(c.estimate), d.Int64N(3*c.estimate))
		}
		costs = append(costs, c.cost)
	}
	if !slices.ContainsFunc(a.shards[0], (*harness.Node).Running) {
		a.history.noteBilling(settledInOutage)
	}
	if charges[0].end.Before(a.monthEnd.date) && a.calendar().After(a.monthEnd.date) {
		a.history.noteBilling(settledNextMonth)
	}
	err := r.Settle(context.Background(), costs...)
	// A receipt that is gone reaches the callback too, where checkExports judges it.
	if err != nil && !errors.Is(err, client.ErrNoReceipt) {
		a.history.violate(failedWork, "%v: %v", charges[0], err)
	}
}

// cancel gives up a request with the application's own ID. Client.Settle may be called again after an outage.
func (a *application) cancel(id string, c *charge) {
	for deadline := time.Now().Add(2 * defaultTTL); time.Now().Before(deadline); <-time.After(time.Second) {
		err := a.client.Settle(context.Background(), id, client.For(c.quota, c.customer, client.Cost(0)))
		switch {
		case errors.Is(err, client.ErrUnavailable):
			continue
		case errors.Is(err, client.ErrNoReceipt) && a.calendar().Sub(c.begin) > defaultTTL:
			a.accounts.addUnsettled(unsettled{a, c.quota, c.customer, id, 0, -1, "expired", true})
		case errors.Is(err, client.ErrNoReceipt):
			a.history.noteBilling(cancelledUnknown)
		case err != nil:
			a.history.violate(unexpected, "the cancel of %v: %v", c, err)
		}
		return
	}
	a.history.violate(stuck, "%v cannot be cancelled", c)
}

func (a *application) noteUnsettled(u client.Unsettled) {
	quota, customer, _ := strings.Cut(u.Key, ":")
	a.accounts.addUnsettled(unsettled{a, quota, customer, u.ID, u.Cost, u.Charged, string(u.Reason), u.MaybeApplied})
}
