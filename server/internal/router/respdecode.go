package router

import (
	"bytes"
	"strconv"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// These read the replies of other shards. A reply of an unexpected shape gives zeros, never a panic.

// replyElements returns the replies within an array, or the keys and values of a map.
func replyElements(reply []byte) (all [][]byte) {
	_, rest, _ := bytes.Cut(reply, []byte("\r\n"))
	for len(rest) > 0 && (reply[0] == '*' || reply[0] == '%') {
		size := check.ReplySize(rest)
		all, rest = append(all, rest[:size]), rest[size:]
	}
	return all
}

// elementAt returns one of elements, or nil.
func elementAt(all [][]byte, i int) []byte {
	if i < len(all) {
		return all[i]
	}
	return nil
}

// replyText returns the content of a number or a string.
func replyText(reply []byte) []byte {
	line, rest, _ := bytes.Cut(reply, []byte("\r\n"))
	switch {
	case len(line) == 0:
		return nil
	case line[0] == '$':
		return bytes.TrimSuffix(rest, []byte("\r\n"))
	}
	return line[1:]
}

func replyInt(reply []byte) int64 {
	n, _ := strconv.ParseInt(string(replyText(reply)), 10, 64)
	return n
}

// writeArray appends an array of replies.
func writeArray(w *resp.Writer, all [][]byte) {
	w.Array(len(all))
	for _, reply := range all {
		w.B = append(w.B, reply...)
	}
}
