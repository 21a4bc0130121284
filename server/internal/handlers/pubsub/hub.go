// Package pubsub implements Redis pub/sub: SUBSCRIBE and PUBLISH. Delivery is at most once: a message reaches only
// clients that are connected and subscribed at that moment.
package pubsub

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Hub tracks the subscriptions of all clients. It is safe for concurrent use.
type Hub struct {
	// Wake makes the connection with that ID call Take soon, and Kill closes it. Set both before the first
	// subscription.
	Wake, Kill func(id uint64) bool

	// Tell, if not nil, broadcasts a message to the other nodes of a cluster, which pass it to Heard. Once the Hub
	// is in use, only SetTell may change it.
	Tell func(message []byte)

	mu       sync.RWMutex
	channels subscriptions
	patterns subscriptions
	bytes    int // memory used by all subscriptions

	pending atomic.Int64 // total bytes of messages queued for all clients
}

type subscriptions map[string]map[*Subscriber]struct{}

func (s *subscriptions) add(name string, sub *Subscriber) {
	if *s == nil {
		*s = subscriptions{}
	}
	if (*s)[name] == nil {
		(*s)[name] = map[*Subscriber]struct{}{}
	}
	(*s)[name][sub] = struct{}{}
}

func (s subscriptions) remove(name string, sub *Subscriber) {
	delete(s[name], sub)
	if len(s[name]) == 0 {
		delete(s, name)
	}
}

// Subscriber is a connection that has subscribed.
type Subscriber struct {
	hub       *Hub
	id        uint64 // connection ID
	localAddr string // the server address that the client connected to

	// The connection's subscriptions. Only the connection's own goroutine changes them.
	channels, patterns map[string]struct{}
	bytes              int // memory used by channels and patterns

	mu      sync.Mutex
	proto   uint8
	pending []byte // queued messages, already encoded
	killed  bool   // the client has missed a message and is being disconnected, so it gets no more
}

// maxPending is the maximum size of the messages queued for one client, in bytes. A client that falls further
// behind is disconnected, so that it cannot hold up other clients.
const maxPending = 32 << 20

// Memory limits for all clients together, in bytes. A client that uses less than smallClient is exempt, so that
// heavy users cannot starve it.
const (
	maxAllPending    = 64 << 20
	maxSubscriptions = 128 << 20
	smallClient      = 16 << 10
)

const errSubscriptions = "OOM subscriptions have reached their total limit of 128 MiB: unsubscribe from some first"

// subscriptionBytes estimates the memory used by one subscription, which has entries in three maps.
func subscriptionBytes(name []byte) int { return len(name) + 384 }

// subscriberFor returns the connection's Subscriber, creating it on first use.
func (h *Hub) subscriberFor(c *command.Conn) *Subscriber {
	s, ok := c.Inbox.(*Subscriber)
	if !ok {
		s = &Subscriber{hub: h, id: c.ID, localAddr: c.LocalAddr, channels: map[string]struct{}{}, patterns: map[string]struct{}{}}
		c.Inbox = s
	}
	return s
}

// SetTell sets h.Tell, and is safe to call concurrently with Publish. The two can overlap at startup, because a
// Raft group runs scripts forwarded by other nodes as soon as it starts.
func (h *Hub) SetTell(tell func(message []byte)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Tell = tell
}

// Publish sends a message to the subscribers of channel and of the patterns that match it. It returns the number of
// matching subscriptions on this node.
func (h *Hub) Publish(channel, message []byte) (receivers int) {
	h.mu.RLock()
	tell := h.Tell
	h.mu.RUnlock()
	if tell != nil {
		told := binary.AppendUvarint(nil, uint64(len(channel)))
		tell(append(append(told, channel...), message...))
	}
	return h.deliver(channel, message)
}

// Heard delivers to local subscribers a message that another node has broadcast with Tell.
func (h *Hub) Heard(told []byte) {
	if n, w := binary.Uvarint(told); w > 0 && n <= uint64(len(told)-w) {
		h.deliver(told[w:w+int(n)], told[w+int(n):])
	}
}

// Receivers returns the number of subscriptions on this node that match channel.
func (h *Hub) Receivers(channel []byte) (n int) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	n = len(h.channels[string(channel)])
	for pattern, all := range h.patterns {
		if input.MatchGlob([]byte(pattern), channel) {
			n += len(all)
		}
	}
	return n
}

func (h *Hub) deliver(channel, message []byte) (receivers int) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	mayShed := true // false once disconnectSlowest finds nobody to disconnect, to avoid rescanning all subscribers
	send := func(s *Subscriber, kind string, parts ...[]byte) {
		if mayShed && h.pending.Load() > maxAllPending {
			if need := s.backlogBytes() + sizeOf(parts); need > smallClient {
				mayShed = h.disconnectSlowest(2 * need)
			}
		}
		s.send(kind, parts...)
	}
	for s := range h.channels[string(channel)] {
		send(s, "message", channel, message)
		receivers++
	}
	for pattern, all := range h.patterns {
		if !input.MatchGlob([]byte(pattern), channel) {
			continue
		}
		for s := range all {
			send(s, "pmessage", []byte(pattern), channel, message)
			receivers++
		}
	}
	return receivers
}

// disconnectSlowest disconnects the subscriber with the largest backlog, if that backlog exceeds thresholdBytes.
// This keeps a few stalled subscribers from using up maxAllPending and getting healthy ones disconnected. The
// caller holds h.mu.
func (h *Hub) disconnectSlowest(thresholdBytes int) (found bool) {
	var slowest *Subscriber
	for _, kind := range [...]subscriptions{h.channels, h.patterns} {
		for _, all := range kind {
			for s := range all {
				if n := s.backlogBytes(); n > thresholdBytes {
					slowest, thresholdBytes = s, n
				}
			}
		}
	}
	if slowest != nil {
		slowest.mu.Lock()
		defer slowest.mu.Unlock()
		slowest.kill()
	}
	return slowest != nil
}

func (s *Subscriber) backlogBytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pending)
}

// kill disconnects the client. The caller holds s.mu.
func (s *Subscriber) kill() {
	s.killed = true
	s.dropPending()
	s.hub.Kill(s.id)
}

func sizeOf(parts [][]byte) (bytes int) {
	for _, p := range parts {
		bytes += len(p)
	}
	return bytes
}

func (s *Subscriber) send(kind string, parts ...[]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.killed {
		return
	}
	if len(s.pending) > maxPending || (len(s.pending)+sizeOf(parts) > smallClient && s.hub.pending.Load() > maxAllPending) {
		s.kill()
		return
	}
	w := resp.Writer{B: s.pending, Proto: s.proto}
	w.Push(1 + len(parts))
	w.BulkString(kind)
	for _, p := range parts {
		w.Bulk(p)
	}
	if len(s.pending) == 0 {
		s.hub.Wake(s.id)
	}
	s.hub.pending.Add(int64(len(w.B) - len(s.pending)))
	s.pending = w.B
}

// Take appends the queued messages to out, and empties the queue.
func (s *Subscriber) Take(out []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	out = append(out, s.pending...)
	s.dropPending()
	return out
}

// dropPending discards the queued messages. The caller holds s.mu.
func (s *Subscriber) dropPending() {
	s.hub.pending.Add(-int64(len(s.pending)))
	s.pending = s.pending[:0]
	if cap(s.pending) > 64<<10 {
		s.pending = nil
	}
}

// Count returns the number of subscriptions.
func (s *Subscriber) Count() int { return len(s.channels) + len(s.patterns) }

// Leave ends all subscriptions.
func (s *Subscriber) Leave() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	for name := range s.channels {
		s.hub.channels.remove(name, s)
	}
	for name := range s.patterns {
		s.hub.patterns.remove(name, s)
	}
	clear(s.channels)
	clear(s.patterns)
	s.hub.bytes -= s.bytes
	s.bytes = 0
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropPending()
}

// hasMemoryFor reports whether subscribing to names stays within the memory limits. own is s.channels or
// s.patterns. The caller holds s.hub.mu.
func (s *Subscriber) hasMemoryFor(own map[string]struct{}, names [][]byte) bool {
	need := 0
	for _, name := range names {
		if _, has := own[string(name)]; !has {
			need += subscriptionBytes(name)
		}
	}
	return need == 0 || s.bytes+need <= smallClient || s.hub.bytes+need <= maxSubscriptions
}

// changeSubscriptions subscribes to or unsubscribes from the named channels or patterns, and writes one reply per
// name. If names is empty, it unsubscribes from all channels or all patterns.
func (s *Subscriber) changeSubscriptions(w *resp.Writer, kind string, names [][]byte, add, patterns bool) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	own, all := s.channels, &s.hub.channels
	if patterns {
		own, all = s.patterns, &s.hub.patterns
	}
	if add && !s.hasMemoryFor(own, names) {
		w.Error(errSubscriptions)
		return
	}
	s.mu.Lock()
	s.proto = w.Proto
	s.mu.Unlock()
	if len(names) == 0 {
		for _, name := range slices.Sorted(maps.Keys(own)) {
			names = append(names, []byte(name))
		}
		if len(names) == 0 {
			names = [][]byte{nil}
		}
	}
	for _, name := range names {
		key, bytes := string(name), 0
		if _, has := own[key]; add && !has {
			own[key] = struct{}{}
			all.add(key, s)
			bytes = subscriptionBytes(name)
		} else if !add && has {
			delete(own, key)
			all.remove(key, s)
			bytes = -subscriptionBytes(name)
		}
		s.bytes += bytes
		s.hub.bytes += bytes
		w.Push(3)
		w.BulkString(kind)
		if name == nil {
			w.Null()
		} else {
			w.Bulk(name)
		}
		w.Int(int64(s.Count()))
	}
}
