package router

import (
	"bytes"
	"strconv"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// This file decodes RESP replies from shards. The functions do not validate a reply, but do not panic on a
// malformed one.

// replyElements returns the replies within an array, or the keys and values of a map.
func replyElements(reply []byte) (all [][]byte) {
	_, rest, _ := bytes.Cut(reply, []byte("\r\n"))
	for len(rest) > 0 && (reply[0] == '*' || reply[0] == '%') {
		size := check.ReplySize(rest)
		all, rest = append(all, rest[:size]), rest[size:]
	}
	return all
}

// elementAt returns all[i], or nil if i is past the end.
func elementAt(all [][]byte, i int) []byte {
	if i < len(all) {
		return all[i]
	}
	return nil
}

// replyText returns the payload of an integer, string or error reply.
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

// writeArray writes an array of already encoded replies.
func writeArray(w *resp.Writer, all [][]byte) {
	w.Array(len(all))
	for _, reply := range all {
		w.B = append(w.B, reply...)
	}
}
