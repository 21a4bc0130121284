package redisimport

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"
)

// fingerprintSet holds fingerprints of the values that imports have written to stint. If a key still matches its
// fingerprint, stint has not changed the key. Fingerprints are stored before their keys. Losing a fingerprint only
// prevents the key from being refreshed.
//
// A fingerprint does not prove that its key was written, because the import may have ended in between. A second
// fingerprint, the confirmation, is therefore stored after the key. If a key with a confirmation is missing, stint
// has deleted it. Without a confirmation the key is copied again, so that no count is lost.
//
// The fingerprints are packed into lists in stint's database 0. List N has the key importKeyPrefix+N, and
// lastChunkKey holds the highest N.
type fingerprintSet struct {
	known []uint64 // sorted fingerprints that earlier passes and imports stored
}

const (
	importKeyPrefix        = "stint:import:"
	lastChunkKey           = importKeyPrefix + "last"
	fingerprintPattern     = importKeyPrefix + "[^{]*" // omits the receipts of Envoy counters
	fingerprintTTL         = 7 * 24 * time.Hour
	chunkBytes             = 512 << 10 // size of one list, far below the largest value that shards can move
	fingerprintsPerElement = 128       // makes list elements of 1 KiB
	maxChunks              = 1 << 20

	// A fingerprint includes the expiry, because a counter that has restarted reaches the same values again. The
	// expiry is rounded down to expiryStep, and adjacent steps match too, because an expiry may shift slightly in a
	// failover or a move to another shard.
	expiryStep = 100 // ms
)

func fingerprint(digest uint64, expiry int64) uint64 {
	if expiry == never {
		return digest
	}
	return digest + uint64(expiry/expiryStep)
}

func confirmation(digest uint64, expiry int64) uint64 { return fingerprint(^digest, expiry) }

// has reports whether an import has sent this value with this expiry.
func (s *fingerprintSet) has(digest uint64, expiry int64) bool {
	return s.hasNear(fingerprint(digest, expiry), 1)
}

// confirms reports whether stint has held this value of the source. The expiry is a new measurement, so it may be
// off by expiryToleranceMs.
func (s *fingerprintSet) confirms(digest uint64, expiry int64) bool {
	return s.hasNear(confirmation(digest, expiry), expiryToleranceMs/expiryStep+1)
}

func (s *fingerprintSet) hasNear(fp, steps uint64) bool {
	i, _ := slices.BinarySearch(s.known, fp-steps)
	return i < len(s.known) && s.known[i] <= fp+steps
}

func (s *fingerprintSet) load(c *conn) error {
	c.Queue("SELECT", "0")
	c.Queue("GET", lastChunkKey)
	replies, err := c.flushAndCheck()
	if err != nil {
		return err
	}
	last := parseIntOrZero(replies[1].Text)
	if last > maxChunks {
		return fmt.Errorf("the key %s is not from an import: delete it", lastChunkKey)
	}
	s.known = nil
	for n := range last {
		parts, err := c.do("LRANGE", importKeyPrefix+formatInt(n+1), "0", "-1")
		if err != nil {
			return err
		}
		for _, part := range parts.Items {
			for b := []byte(part.Text); len(b) >= 8; b = b[8:] {
				s.known = append(s.known, binary.BigEndian.Uint64(b))
			}
		}
	}
	slices.Sort(s.known)
	return nil
}

// fingerprintChunk is the list of fingerprints that one writer is filling.
type fingerprintChunk struct {
	key       string
	freeBytes int
}

// add stores fingerprints, in a new list if need be. It leaves database 0 selected.
func (k *fingerprintChunk) add(c *conn, fingerprints []uint64) error {
	if k.freeBytes < 8*len(fingerprints) {
		n, err := runAndRenewTTL(c, "INCR", lastChunkKey, nil)
		if err != nil {
			return err
		}
		k.key, k.freeBytes = importKeyPrefix+n, chunkBytes
	}
	k.freeBytes -= 8 * len(fingerprints)
	var parts []string
	for part := range slices.Chunk(fingerprints, fingerprintsPerElement) {
		b := make([]byte, 0, 8*len(part))
		for _, fp := range part {
			b = binary.BigEndian.AppendUint64(b, fp)
		}
		parts = append(parts, string(b))
	}
	_, err := runAndRenewTTL(c, "RPUSH", k.key, parts)
	return err
}

// renewTTLScript runs a command on a key and renews its TTL.
const renewTTLScript = `local n = redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3))
redis.call('PEXPIRE', KEYS[1], ARGV[1])
return n`

func runAndRenewTTL(c *conn, command, key string, args []string) (string, error) {
	c.Queue("SELECT", "0")
	c.QueueWithTail(args, "EVAL", renewTTLScript, "1", key, formatInt(fingerprintTTL.Milliseconds()), command)
	replies, err := c.flushAndCheck()
	if err != nil {
		return "", err
	}
	return replies[1].Text, nil
}
