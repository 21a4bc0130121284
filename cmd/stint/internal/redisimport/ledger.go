package redisimport

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"
)

// ledger has a fingerprint of every key as an import wrote it. A key that still has such a fingerprint was not changed
// by stint. Fingerprints are stored before their keys, and one that is lost only keeps a key from being refreshed.
//
// They are kept in stint's database 0, packed into lists. The list N is the key ledgerKey+N, and the key ledgerKey+"last"
// has the highest N.
type ledger struct {
	known []uint64 // sorted; of earlier passes
}

const (
	ledgerKey  = "stint:import:"
	ledgerLast = ledgerKey + "last"
	ledgerLife = 7 * 24 * time.Hour
	chunkBytes = 512 << 10 // far below what shards can move
	partPrints = 128       // in one element of a list, which makes 1 KiB
	maxChunks  = 1 << 20

	// The expiry is part of a fingerprint, because a counter that has started again reaches the same values. It counts
	// in steps, and neighbouring steps match too: it may shift a little in a failover or on its way to another shard.
	expiryStep = 100 // ms
)

func fingerprint(digest uint64, expiry int64) uint64 {
	if expiry == never {
		return digest
	}
	return digest + uint64(expiry/expiryStep)
}

// has reports whether an import wrote this value with this expiry.
func (l *ledger) has(digest uint64, expiry int64) bool {
	mark := fingerprint(digest, expiry)
	i, _ := slices.BinarySearch(l.known, mark-1)
	return i < len(l.known) && l.known[i] <= mark+1
}

func (l *ledger) load(c *conn) error {
	c.queue("SELECT", "0")
	c.queue("GET", ledgerLast)
	replies, err := c.all()
	if err != nil {
		return err
	}
	last := number(replies[1].Text)
	if last > maxChunks {
		return fmt.Errorf("the key %s is not from an import: delete it", ledgerLast)
	}
	l.known = nil
	for n := range last {
		parts, err := c.do("LRANGE", ledgerKey+decimal(n+1), "0", "-1")
		if err != nil {
			return err
		}
		for _, part := range parts.Items {
			for b := []byte(part.Text); len(b) >= 8; b = b[8:] {
				l.known = append(l.known, binary.BigEndian.Uint64(b))
			}
		}
	}
	slices.Sort(l.known)
	return nil
}

// chunk is the list of the ledger that one writer is filling.
type chunk struct {
	key  string
	room int // bytes
}

// add stores fingerprints, in a new list if need be. It leaves database 0 selected.
func (k *chunk) add(c *conn, marks []uint64) error {
	if k.room < 8*len(marks) {
		n, err := expiring(c, "INCR", ledgerLast, nil)
		if err != nil {
			return err
		}
		k.key, k.room = ledgerKey+n, chunkBytes
	}
	k.room -= 8 * len(marks)
	var parts []string
	for part := range slices.Chunk(marks, partPrints) {
		b := make([]byte, 0, 8*len(part))
		for _, mark := range part {
			b = binary.BigEndian.AppendUint64(b, mark)
		}
		parts = append(parts, string(b))
	}
	_, err := expiring(c, "RPUSH", k.key, parts)
	return err
}

// expiringScript runs a command on a key and renews its TTL.
const expiringScript = `local n = redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3))
redis.call('PEXPIRE', KEYS[1], ARGV[1])
return n`

func expiring(c *conn, command, key string, args []string) (string, error) {
	c.queue("SELECT", "0")
	c.queueWith(args, "EVAL", expiringScript, "1", key, decimal(ledgerLife.Milliseconds()), command)
	replies, err := c.all()
	if err != nil {
		return "", err
	}
	return replies[1].Text, nil
}
