package router

import (
	"github.com/stint-dev/stint/server/resp"
)

// This file takes the replies of shards apart, and joins them. A malformed reply yields empty or truncated parts.

// replyElements returns the replies within an array, or the keys and values of a map.
func replyElements(reply []byte) (all [][]byte) {
	c := resp.NewCursor(reply)
	kind, _, _ := c.Next()
	for rest := c.Rest(); len(rest) > 0 && (kind == '*' || kind == '%'); {
		size := resp.ReplySize(rest)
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

// replyText returns the text of a string or error reply.
func replyText(reply []byte) []byte {
	c := resp.NewCursor(reply)
	return c.Text()
}

// replyInt returns the value of an integer reply, or 0 for any other reply.
func replyInt(reply []byte) int64 {
	c := resp.NewCursor(reply)
	n, _ := c.Number()
	return n
}

// writeArray writes an array of already encoded replies.
func writeArray(w *resp.Writer, all [][]byte) {
	w.Array(len(all))
	for _, reply := range all {
		w.B = append(w.B, reply...)
	}
}
