package redisimport

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// kind is a Redis data type that stint supports, with the commands that access it.
type kind struct {
	name   string
	length string   // command that returns the number of bytes or elements
	read   string   // command that returns the whole value
	args   []string // arguments of the read command, after the key
	write  string
	scan   string // command that returns one page of a collection; empty for strings, and for lists, which are read by range
}

var (
	stringKind = &kind{"string", "STRLEN", "GET", nil, "SET", ""}
	hashKind   = &kind{"hash", "HLEN", "HGETALL", nil, "HSET", "HSCAN"}
	listKind   = &kind{"list", "LLEN", "LRANGE", []string{"0", "-1"}, "RPUSH", ""}
	setKind    = &kind{"set", "SCARD", "SMEMBERS", nil, "SADD", "SSCAN"}
	zsetKind   = &kind{"zset", "ZCARD", "ZRANGE", []string{"0", "-1", "WITHSCORES"}, "ZADD", "ZSCAN"}

	kinds = map[string]*kind{"string": stringKind, "hash": hashKind, "list": listKind, "set": setKind, "zset": zsetKind}
)

// value is a key's content. A hash or set has the order in which its server listed it, so that the copy keeps that
// order.
type value struct {
	kind     *kind
	elements []string // the arguments of kind.write
}

// decodeValue converts the reply to the k.read command into a value.
func decodeValue(k *kind, r resp.Reply) value {
	elements := replyStrings(r)
	if k == zsetKind {
		for i := 0; i+1 < len(elements); i += 2 {
			elements[i], elements[i+1] = canonicalizeScore(elements[i+1]), elements[i]
		}
	}
	return value{k, elements}
}

// replyStrings returns the items of an array reply, or a bulk string as a one-element slice.
func replyStrings(r resp.Reply) []string {
	if r.Kind == '$' {
		return []string{r.Text}
	}
	items := make([]string, len(r.Items))
	for i := range items {
		items[i] = r.Items[i].Text
	}
	return items
}

// canonicalizeScore returns the shortest form of a sorted set score. Servers differ in how many digits they send.
func canonicalizeScore(score string) string {
	f, err := strconv.ParseFloat(score, 64)
	switch {
	case err != nil:
		return score
	case f == 0: // some servers send "-0"
		return "0"
	}
	return strconv.FormatFloat(f, 'g', -1, 64)
}

// canonicalElements returns the elements in an order that is the same for all servers, which list large hashes and
// sets differently.
func (v value) canonicalElements() []string {
	switch v.kind {
	case setKind:
		return slices.Sorted(slices.Values(v.elements))
	case hashKind:
		byField := func(a, b []string) int { return strings.Compare(a[0], b[0]) }
		return slices.Concat(slices.SortedFunc(slices.Chunk(v.elements, 2), byField)...)
	}
	return v.elements
}

func (v value) equal(other value) bool {
	return v.kind == other.kind && slices.Equal(v.canonicalElements(), other.canonicalElements())
}

// size returns about how many bytes the value takes in a Raft entry, and the length of its longest element.
func (v value) size() (bytes, longest int) {
	for _, word := range v.elements {
		bytes, longest = bytes+len(word)+4, max(longest, len(word))
	}
	return bytes, longest
}

// digest hashes a database number, a key and its value. Digests are stored in fingerprints, so the hash must not
// change between releases.
func (v value) digest(db int, key string) uint64 {
	b := binary.AppendUvarint(make([]byte, 0, 256), uint64(db))
	add := func(word string) { b = append(binary.AppendUvarint(b, uint64(len(word))), word...) }
	add(key)
	add(v.kind.name)
	for _, word := range v.canonicalElements() {
		add(word)
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

// entry is a key of the source on its way to stint.
type entry struct {
	key string
	value
	expires time.Time // on this process's monotonic clock; zero: never
	bytes   int       // an estimate of the value's size at the source, for batching

	outcome outcome
	sent    outcome // the planned outcome of a write that was sent, in case its reply is lost
	failure string  // a server's error reply for this key
}

// estimateMemory returns roughly how many bytes the key and its fingerprints take in stint.
func (e *entry) estimateMemory() int64 {
	const perKey, perObject, perWord = 72, 96, 4
	bytes := perKey + len(e.key)
	if e.kind != stringKind || formatInt(parseIntOrZero(e.elements[0])) != e.elements[0] { // stint stores an integer inline, without a separate object
		size, _ := e.size()
		bytes += perObject + size + perWord*len(e.elements)
	}
	return int64(bytes)
}

// batch has keys of one database.
type batch struct {
	db      int
	entries []*entry
}
