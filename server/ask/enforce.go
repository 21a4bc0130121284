package ask

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/redcon"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
)

// Words of ENFORCE.
var (
	enforceName = []byte("ENFORCE")
	apartWords  = [...]string{Together: "together", Alone: "alone", Shadow: "shadow", Force: "force", Refund: "refund", ShadowForce: "shadow-force"}
)

// unknownToLeader begins the reason with which a leader from before format level 4 refuses ENFORCE.
const unknownToLeader = "the leader does not know the command"

// Enforce decides on the limits that rules have chosen for a gateway's request. It differs from Limits where a
// limit cannot be decided, as with full memory or a missing policy: that one follows its failure mode, and the
// others are still enforced and charged.
//
// cause is an *Error that says why a limit was not decided, or nil. ok is false if the failure mode is error and
// no other limit refuses; there is no decision then.
func (a *Asker) Enforce(limits []Limit) (d answer.Decision, ok bool, cause error) {
	q := questions.Get().(*question)
	defer questions.Put(q)
	b := q.begin(enforceName)
	defer q.end()
	q.args = append(q.args, q.word(cmp.Or(a.Mode, policy.FailError).String()))
	for i := range limits {
		l := &limits[i]
		var from []byte
		if l.From.IsValid() {
			begin := len(q.text)
			q.text = policy.AppendNetwork(q.text, l.From)
			from = slices.Clip(q.text[begin:])
		}
		q.modes = append(q.modes, a.ownMode(l))
		q.args = append(q.args, q.word(apartWords[l.Apart]), l.Policy, l.Key, q.decimal(l.Cost), q.word(q.modes[i].String()), l.Counter, from, l.Lease)
	}
	if err := a.request(q, 0, 0); err != nil {
		return a.Undecided(limits, err)
	}
	begun := time.Now()
	if a.run(b); b.Outcome == store.NotApplied && strings.HasPrefix(b.Why, unknownToLeader) {
		return a.enforceByLimits(limits)
	}
	a.settle(b)
	if a.Took != nil {
		a.Took(time.Since(begun))
	}
	q.reply = b.Out
	_, reply := redcon.ReadNextRESP(b.Out)
	if reply.Type != redcon.Array || reply.Count != len(limits) {
		return a.Undecided(limits, errorOf(reply.Data))
	}
	return a.enforced(limits, reply)
}

// enforced reads the reply of ENFORCE.
func (a *Asker) enforced(limits []Limit, reply redcon.RESP) (d answer.Decision, ok bool, cause error) {
	d = answer.Decision{Allowed: true, Limits: make([]answer.Limit, len(limits))}
	tx := a.State.Begin(0)
	defer tx.End()
	i, failed, refused := 0, false, false
	reply.ForEach(func(row redcon.RESP) bool {
		var f [7]redcon.RESP
		elements(row, f[:])
		l, of := &d.Limits[i], &limits[i]
		a.read(l, tx, of, f[:])
		if len(f[6].Data) > 0 && !failed {
			cause = errorOf(f[6].Data)
		}
		undecided := l.Reason == "error"
		l.Shadow = l.Shadow || of.Apart.watches() || undecided
		failed, refused = failed || undecided, refused || !l.Allowed && !l.Shadow
		if !l.Allowed && of.Apart == Together {
			d.Allowed, d.Wait = false, time.Duration(max(uint64(d.Wait), uint64(l.Wait))) // Never, which is −1, is the longest
		}
		i++
		return true
	})
	if failed && !refused {
		return answer.Decision{Wait: time.Second}, false, cause
	}
	return d, true, cause
}

// enforceByLimits is Enforce during an upgrade, with the commands that the older leader has. Counters are still
// under their former keys then.
func (a *Asker) enforceByLimits(limits []Limit) (answer.Decision, bool, error) {
	d, err := a.Limits(limits)
	if err != nil {
		return a.Undecided(limits, err)
	}
	for i := range limits {
		if l := &d.Limits[i]; limits[i].Apart == Force && l.Remaining < 0 {
			l.Allowed, l.Wait, l.Reason = false, l.Reset, "quota"
			if limits[i].Cost > l.Quota {
				l.Wait = answer.Never
			}
		}
	}
	return d, true, nil
}

// Undecided answers limits after Limits has failed with err, and returns what Enforce does. In mode open a request
// passes even if it may have been counted.
func (a *Asker) Undecided(limits []Limit, err error) (d answer.Decision, ok bool, cause error) {
	mode := a.FailMode(limits)
	if mode == policy.FailError || mode == policy.FailDefault {
		return answer.Decision{Wait: time.Second}, false, err
	}
	if d.Allowed = mode == policy.FailOpen; !d.Allowed {
		mode, d.Wait = policy.FailClosed, time.Second
	}
	for i := range limits {
		l := &limits[i]
		d.Limits = append(d.Limits, answer.Limit{Name: string(l.Policy), Allowed: d.Allowed, Wait: d.Wait, Reason: mode.String(), Shadow: l.Apart.watches()})
	}
	return d, true, err
}

// IsFull reports whether an error of Limits says that memory is lacking. Nothing was charged then, so Enforce may
// follow.
func IsFull(err error) bool {
	var e *Error
	return errors.As(err, &e) && strings.HasPrefix(e.Text, "OOM ")
}
