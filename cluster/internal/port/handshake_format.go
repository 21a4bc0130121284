package port

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The handshake. The node that dials sends:
//
//	class (1 byte: 'R' a stream for Raft, 'C' calls), "stint",
//	lowest and highest version of the protocol it speaks (1 byte each),
//	length of what follows (2 bytes, little endian),
//	cluster, own ID, ID of the node it means to reach: each a length (1 byte) and bytes,
//	since version 7 its advertised address, in the same form
//
// and is answered with
//
//	"stint", code (1 byte, 0: accepted), version chosen (1 byte), length (1 byte)
//	and text of the reason for a rejection
//
// Later versions may append fields to the dialing node's message. Older nodes skip them.
//
// The version covers the frames and the payloads of all calls. Any change that an older node would misread needs
// a new version, and a line in docs/reference/compatibility.md. The type Version1 works around a change that was
// made without a new version. The versions added:
//
//	2  the encoding of forwarded replies used by release 0.2
//	3  polls, draining, and the status of a catch-up
//	4  calls between shards, and rejections for moved slots
//	5  a call that sets maxmemory
//	6  calls about revisions, the revision in batches for other shards, digests of users, counts of used policies
//	7  the caller's address in the hello; the peers' IPs in replies to reports and probes; in replies to probes,
//	   the members file and whether the node is demoted, stopping or waiting for a backup
//	8  rejection by a single server, and asking whether a node has the memory to parse a revision
//	9  the option UNLESSBLOCKED in forwarded batches, after a marker that makes older nodes reject them
//	10 heartbeats and frames from the receiver of a Raft stream; in replies to reports, who cannot call the leader,
//	   and whether its commits come too late
//	11 a call that asks what a node is waiting for, and that wait in the nodes of a shard's report
const (
	classRaft  = 'R'
	classCalls = 'C'

	magic       = "stint"
	minVersion  = 1
	maxVersion  = 11
	addrVersion = 7 // the first protocol version whose hello includes an address

	streamHeartbeatVersion = 10 // see raft_stream.go

	helloHeaderSize = 1 + len(magic) + 2 + 2
	maxHelloBody    = 1024 // maximum bytes after the header
	maxNameLen      = 255  // maximum bytes in a cluster ID, node ID or address

	tlsHandshake = 22 // the first byte of a TLS handshake record
)

// Identity identifies a node. Cluster is empty until it has joined one.
type Identity struct{ Cluster, ID string }

// hello is the handshake message that the dialing node sends.
type hello struct {
	Raft    bool   // true for a Raft stream, false for an RPC connection
	Version uint8  // the negotiated protocol version
	Cluster string // the sender's cluster ID; empty if it has none yet, or if foreign is set
	From    string // the sender's Raft ID
	To      string // the expected receiver's Raft ID; empty to accept any node
	Addr    string // the sender's advertised address; empty before version 7

	foreign bool // omit the cluster ID, because the receiver may be in another cluster; not sent on the wire
	probe   bool // the dial is for a probe; not sent on the wire
}

// Code says why a connection was refused. It is part of the protocol.
type Code uint8

const (
	WrongCluster  Code = 1 // the nodes belong to different clusters
	WrongReceiver Code = 2 // the receiver's ID is not the one that the caller expected
	NotServing    Code = 3 // the node does not accept such connections (yet)
	WrongVersion  Code = 4 // the nodes have no protocol version in common, or run incompatible releases
	SingleServer  Code = 5 // the receiver is a single server; nodes before version 8 treat this as a generic rejection
)

// RefusedError reports that a handshake was rejected, with a human-readable reason.
type RefusedError struct {
	Code Code
	Text string
}

func (e *RefusedError) Error() string { return "refused: " + e.Text }

var (
	errNotStint = errors.New("the peer is not a stint node")
	errTLS      = errors.New("the TLS handshake failed")
	errNoTLS    = fmt.Errorf("%w: the other side speaks TLS, and this node does not", errTLS)
)

// appendHello encodes a handshake. It fails if a name is too long.
func appendHello(dst []byte, h hello) ([]byte, error) {
	class := byte(classCalls)
	if h.Raft {
		class = classRaft
	}
	size := 4 + len(h.Cluster) + len(h.From) + len(h.To) + len(h.Addr)
	dst = append(append(dst, class), magic...)
	dst = append(dst, minVersion, maxVersion)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(size))
	for _, s := range []string{h.Cluster, h.From, h.To, h.Addr} {
		if len(s) > maxNameLen {
			return nil, fmt.Errorf("the name %.20q… has %d bytes, which exceeds the limit of %d", s, len(s), maxNameLen)
		}
		dst = append(append(dst, byte(len(s))), s...)
	}
	return dst, nil
}

// readHello reads exactly one hello, without reading ahead. Other protocols are rejected at the first byte where
// possible. If the version is unsupported, the error is a *RefusedError, and the IDs in h are still set.
func readHello(r io.Reader) (h hello, err error) {
	var head [helloHeaderSize]byte
	if _, err := io.ReadFull(r, head[:1]); err != nil {
		return h, err
	}
	switch head[0] {
	case classRaft, classCalls:
		h.Raft = head[0] == classRaft
	case tlsHandshake:
		return h, errNoTLS
	default:
		return h, errNotStint
	}
	if _, err := io.ReadFull(r, head[1:]); err != nil {
		return h, err
	}
	rest := head[1:]
	size := int(binary.LittleEndian.Uint16(head[helloHeaderSize-2:]))
	if !bytes.HasPrefix(rest, []byte(magic)) || size > maxHelloBody {
		return h, errNotStint
	}
	peerMin, peerMax := rest[len(magic)], rest[len(magic)+1]
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return h, err
	}
	fields := []*string{&h.Cluster, &h.From, &h.To}
	if peerMin <= maxVersion && peerMax >= addrVersion {
		fields = append(fields, &h.Addr)
	}
	for _, s := range fields {
		if len(body) == 0 || len(body) <= int(body[0]) {
			return h, errNotStint
		}
		end := 1 + int(body[0])
		*s, body = string(body[1:end]), body[end:]
	}
	if h.From == "" || peerMin > peerMax {
		return h, errNotStint
	}
	if peerMin > maxVersion || peerMax < minVersion {
		return h, &RefusedError{WrongVersion, fmt.Sprintf("the receiver supports protocol versions %d to %d, but the caller supports %d to %d: upgrade one node at a time, without skipping releases",
			minVersion, maxVersion, peerMin, peerMax)}
	}
	h.Version = min(peerMax, maxVersion)
	return h, nil
}

// appendHelloReply encodes the reply to a hello. refused is nil if the connection is accepted.
func appendHelloReply(dst []byte, version uint8, refused *RefusedError) []byte {
	dst = append(dst, magic...)
	if refused == nil {
		return append(dst, 0, version, 0)
	}
	text := refused.Text[:min(len(refused.Text), 255)]
	return append(append(dst, byte(refused.Code), version, byte(len(text))), text...)
}

// readHelloReply reads exactly one handshake reply, without reading ahead. If the peer rejected the connection, the
// error is a *RefusedError.
func readHelloReply(r io.Reader) (version uint8, err error) {
	var b [len(magic) + 3]byte
	if _, err := io.ReadFull(r, b[:1]); err != nil {
		return 0, err
	}
	if b[0] != magic[0] {
		return 0, errNotStint
	}
	if _, err := io.ReadFull(r, b[1:]); err != nil {
		return 0, err
	}
	if string(b[:len(magic)]) != magic {
		return 0, errNotStint
	}
	code, version := b[len(magic)], b[len(magic)+1]
	text := make([]byte, b[len(magic)+2])
	if _, err := io.ReadFull(r, text); err != nil {
		return 0, err
	}
	if code != 0 {
		return 0, &RefusedError{Code(code), string(text)}
	}
	if version < minVersion || version > maxVersion {
		return 0, errNotStint
	}
	return version, nil
}
