package redisimport

import (
	"errors"
	"slices"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

const (
	transactionKeys = 100 // keys per MULTI; few, because a transaction blocks Redis's other clients

	// maxTTL keeps an expiry within the range of unix nanoseconds.
	maxTTL = 150 * 365 * 24 * time.Hour
)

// fetchValuesAndTTLs reads each value with its TTL. It returns the keys that still exist, and those for which the
// source replied with an error.
//
// Outside a transaction, a key may expire and be recreated between the two commands. The TTL is therefore read
// first: a new value with the old TTL expires at once, while an old count with the new TTL would deny for another
// window.
func (r *sourceReader) fetchValuesAndTTLs(entries []*entry, queueRead func(*entry)) (found, rejected []*entry, err error) {
	replies, now, err := r.runTwoCommandsPerKey(entries, func(e *entry) {
		r.c.Queue("PTTL", e.key)
		queueRead(e)
	})
	if err != nil {
		return nil, nil, err
	}
	found = make([]*entry, 0, len(entries))
	var lasting []*entry
	for i, e := range entries {
		ttl, content := replies[2*i], replies[2*i+1]
		ms := parseIntOrZero(ttl.Text)
		e.value, e.expires = decodeValue(e.kind, content), time.Time{}
		switch {
		case errorCode(content) == "WRONGTYPE":
			r.retry = append(r.retry, e)
		case content.Kind == '-':
			e.failure, rejected = content.Text, append(rejected, e)
		case ttl.Kind != ':':
			e.failure, rejected = ttl.Text, append(rejected, e)
		case ms == absent || len(e.elements) == 0:
			r.results.recordExpired()
		case ms == never:
			lasting = append(lasting, e)
		default:
			e.expires = now.Add(time.Duration(min(ms, maxTTL.Milliseconds())) * time.Millisecond)
			found = append(found, e)
		}
	}
	lasting, err = r.confirmNoTTL(lasting)
	return append(found, lasting...), rejected, err
}

// confirmNoTTL returns the keys that still have no TTL one round trip later, and queues the others to be read
// again. Many limiters send EXPIRE after INCR, and a copy taken between the two would deny requests forever.
// Reading in a transaction does not prevent that race.
func (r *sourceReader) confirmNoTTL(entries []*entry) ([]*entry, error) {
	return r.filterByReply(entries, func(e *entry) { r.c.Queue("PTTL", e.key) }, func(e *entry, ttl resp.Reply) bool {
		if parseIntOrZero(ttl.Text) != never {
			r.retry = append(r.retry, e)
		}
		return parseIntOrZero(ttl.Text) == never
	})
}

// runTwoCommandsPerKey sends two commands for each key. It returns the replies, and an estimate of when the source
// ran the commands.
//
// It uses transactions until one fails, and plain pipelines from then on. A transaction can fail because Redis 7.0
// at maxmemory queues no command, because shards behind one address reply CROSSSLOT, or because the user may not
// run MULTI or EXEC. A plain pipeline also shows which key caused an error.
func (r *sourceReader) runTwoCommandsPerKey(entries []*entry, queuePair func(*entry)) ([]resp.Reply, time.Time, error) {
	if !r.source.noTransactions {
		begin := time.Now()
		replies, ok, err := r.readInTransactions(entries, queuePair)
		if ok || (err != nil && !errors.Is(err, ErrClosed)) { // some proxies answer MULTI by closing the connection
			return replies, roundTripMidpoint(begin), err
		}
		r.source.noTransactions = true
		if err := r.reconnect(); err != nil { // if the source rejected EXEC as unknown, the old connection is still inside MULTI
			return nil, time.Time{}, err
		}
	}
	for _, e := range entries {
		queuePair(e)
	}
	begin := time.Now()
	replies, err := r.c.flush()
	return replies, roundTripMidpoint(begin), err
}

// readInTransactions runs the command pairs inside MULTI/EXEC. ok is false if any command fails with an error other
// than WRONGTYPE.
func (r *sourceReader) readInTransactions(entries []*entry, queuePair func(*entry)) (results []resp.Reply, ok bool, err error) {
	perTransaction := transactionKeys
	if r.source.cluster { // a transaction must stay within one hash slot
		perTransaction = 1
	}
	for group := range slices.Chunk(entries, perTransaction) {
		r.c.Queue("MULTI")
		for _, e := range group {
			queuePair(e)
		}
		r.c.Queue("EXEC")
	}
	replies, err := r.c.flush()
	if err != nil {
		return nil, false, err
	}
	results = make([]resp.Reply, 0, 2*len(entries))
	for group := range slices.Chunk(entries, perTransaction) {
		exec := 1 + 2*len(group)
		if len(replies[exec].Items) != 2*len(group) {
			return nil, false, nil
		}
		results, replies = append(results, replies[exec].Items...), replies[exec+1:]
	}
	isFailure := func(reply resp.Reply) bool { return reply.Kind == '-' && errorCode(reply) != "WRONGTYPE" }
	return results, !slices.ContainsFunc(results, isFailure), nil
}
