package command

import (
	"encoding/binary"
)

// This file has what a sidecar needs to know of the words of commands, so that it parses none itself.

// QueueOf returns the commands of an EXEC that a Transaction has made. ok is false if that has anything else: a
// watched key, or a reply of the session.
func QueueOf(exec [][]byte) (queue [][][]byte, ok bool) {
	for rest := exec[1:]; len(rest) > 0; {
		if rest[0][0] != 'c' {
			return nil, false
		}
		n, _ := binary.Uvarint(rest[0][3:])
		queue, rest = append(queue, rest[1:1+n]), rest[1+n:]
	}
	return queue, true
}
