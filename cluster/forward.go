package cluster

import (
	"encoding/binary"
	"errors"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/store"
)

// forwardToLeader sends a batch to the leader. It is sent again only if it was certainly not applied.
func (g *Group) forwardToLeader(t *ticket, leader route) {
	if g.failover.LeaderStalled() && t.state.Load() == queued {
		g.retry(t, leader)
		return
	}
	if t.claim() {
		g.count.add(&g.count.Forwarded, 1)
		g.send(t, remote{g.calls, leader.addr, string(leader.peer)}, leader)
	}
}

// send sends a ticket that the caller has claimed, and makes it pending.
func (g *Group) send(t *ticket, to remote, leader route) {
	d := g.deadlines.deciderAt(to)
	t.alone = t.alone || len(t.batch.Requests) == 1
	if t.alone {
		t.batch.Requests = t.batch.Requests[:1]
	}
	batch, payload := adaptBatch(&g.cfg, t, to.id)
	shard := t.shard
	if shard != 0 {
		payload = appendRevision(payload, g.cfg.Peers.revision())
	}
	payload = appendBatch(payload, batch, g.FormatLevel())
	t.waitFor(d)
	t.effects = true // we cannot know yet
	t.state.Store(pending)
	to.calls.Go(to.addr, to.id, rpc.KindForward, payload, func(reply []byte, err error) {
		if err != nil && shard != 0 {
			g.shards.Suspect(shard)
		} else if err == nil && len(reply) > 0 && store.Outcome(reply[0]) == store.Decided {
			d.noteProgress()
		}
		g.handleLeaderReply(t, leader, reply, err)
	})
}

// replyHead is the number of bytes before the replies to a forwarded batch: the outcome, and how many
// requests were run (4 bytes, big endian). After an outcome other than Decided, the reason follows directly.
const replyHead = 5

// handleLeaderReply handles the leader's answer to a batch.
func (g *Group) handleLeaderReply(t *ticket, leader route, reply []byte, err error) {
	switch {
	case errors.Is(err, port.ErrNotSent) && errors.Is(err, port.ErrTooLarge):
		g.completeTicket(t, pending, store.NotApplied, whyTooLarge)
	case errors.Is(err, port.ErrNotSent):
		// The leader was not reached. It may come back soon, or another one leads.
		if t.undo() {
			g.retry(t, leader)
		}
	case errors.Is(err, port.ErrTooLarge):
		g.giveUp(t, whyLongReply)
	case err != nil:
		g.count.add(&g.count.ForwardsLost, 1)
		g.giveUp(t, whyLost)
	case len(reply) >= replyHead && store.Outcome(reply[0]) == store.Decided:
		if t.state.CompareAndSwap(pending, running) {
			t.ran = min(int(binary.BigEndian.Uint32(reply[1:])), len(t.batch.Requests))
			t.batch.Out = append(t.batch.Out[:t.before], reply[replyHead:]...)
			g.completeTicket(t, running, store.Decided, noReason)
		}
	case len(reply) > 0 && store.Outcome(reply[0]) == store.NotApplied:
		g.notApplied(t, leader, store.ParseReason(string(reply[1:])))
	case len(reply) > 0 && store.Outcome(reply[0]) == store.Unknown:
		g.giveUp(t, store.ParseReason(string(reply[1:])))
	default:
		g.giveUp(t, whyLost)
	}
}

// notApplied handles a batch that the leader has refused.
func (g *Group) notApplied(t *ticket, leader route, why store.Reason) {
	switch c := why.Cause; {
	case c == store.CauseNotLeader, c == store.CauseDeposed, c == store.CauseStopping, c == store.CauseFailed:
		if t.shard == 0 {
			g.failover.Suspect(string(leader.peer))
		}
		if t.undo() {
			g.retry(t, leader)
		}
	case c == store.CauseUnknownCommand && t.markedFor != "":
		if t.undo() {
			t.olderNode = t.markedFor
			g.warnOfOlderLeader(t.olderNode)
			sendAgain(g, t)
		}
	case t.alone, t.atomic, c != store.CauseUnknownCommand:
		g.completeTicket(t, pending, store.NotApplied, why)
	case t.undo():
		// An older leader refuses all of a batch for one command that it does not know. The failure mode would
		// then answer the checks before that command, so they go one by one.
		t.alone = true
		sendAgain(g, t)
	}
}

// sendAgain sends a ticket that was refused and is queued again, without waiting for another leader.
func sendAgain(g *Group, t *ticket) {
	if t.shard != 0 {
		g.sendToShard(t)
	} else {
		g.enter(t)
	}
}

// runForwarded runs a batch that another node has sent.
func (g *Group) runForwarded(payload []byte, reply func([]byte)) {
	g.count.add(&g.count.Relayed, 1)
	revision, payload := cutRevision(cutNewWordsMark(payload))
	b, err := g.parseBatch(payload)
	if err != nil {
		reply(append([]byte{byte(store.NotApplied)}, err.Error()...))
		return
	}
	b.Out = make([]byte, replyHead)
	b.Done = func(b *store.Batch) {
		if b.Outcome == store.Decided {
			b.Out[0] = byte(store.Decided)
			binary.BigEndian.PutUint32(b.Out[1:], uint32(len(b.Requests)))
			reply(b.Out)
			return
		}
		reply(append([]byte{byte(b.Outcome)}, b.Why...))
	}
	if g.denials.answer(b, revision) {
		b.Done(b)
		return
	}
	t := g.newTicket(b)
	t.relayed, t.revision = true, revision
	g.enter(t)
}
