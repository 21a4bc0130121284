package router

import (
	"bytes"
	"strconv"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// These read the replies of other shards. A reply of an unexpected shape gives zeros, never a panic.

// elements returns the replies within an array, or the keys and values of a map.
func elements(reply []byte) (all [][]byte) {
	_, rest, _ := bytes.Cut(reply, []byte("\r\n"))
	for len(rest) > 0 && (reply[0] == '*' || reply[0] == '%') {
		size := check.ReplySize(rest)
		all, rest = append(all, rest[:size]), rest[size:]
	}
	return all
}

// element returns one of elements, or nil.
func element(all [][]byte, i int) []byte {
	if i < len(all) {
		return all[i]
	}
	return nil
}

// text returns the content of a number or a string.
func text(reply []byte) []byte {
	line, rest, _ := bytes.Cut(reply, []byte("\r\n"))
	switch {
	case len(line) == 0:
		return nil
	case line[0] == '$':
		return bytes.TrimSuffix(rest, []byte("\r\n"))
	}
	return line[1:]
}

func number(reply []byte) int64 {
	n, _ := strconv.ParseInt(string(text(reply)), 10, 64)
	return n
}

// array appends an array of replies.
func array(w *resp.Writer, all [][]byte) {
	w.Array(len(all))
	for _, reply := range all {
		w.B = append(w.B, reply...)
	}
}
