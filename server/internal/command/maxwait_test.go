package command

import (
	"bytes"
	"strings"
	"testing"
)

func TestTheTailOfLimitAll(t *testing.T) {
	for _, c := range []struct{ words, keys, reply string }{
		{"q k 1 TTL b 1 MAXWAIT 400ms", "k b", "[:0 :0 :600 "},
		{"q k 1 ID a maxwait 1s ttl 1m", "k", "[:1 :-1 :1000 "},
		{"q k 1 ID a TTL 1m MAXWAIT 0", "k", "[:0 :0 :1000 "},
		{"TTL b 1 MAXWAIT 0", "b", "[:1 :-1 :0 "},
		{"q k 1 MAXWAIT TTL 1", "k TTL", "[:1 :-1 :1000 "},
		{"q k 1 MAXWAIT 0 1 TTL MAXWAIT 1", "k 0 MAXWAIT", "[:1 :-1 :1000 "},
		{"q k 1 MAXWAIT 0 1 ID TTL", "k 0", "[:1 :-1 :1000 "},
		{"q k 1 TTL 1m", "k", "-" + "ERR TTL says how long the receipt of a request lives, which needs an ID: write ID and the request's id before it"},
		{"q k 1 MAXWAIT 1s MAXWAIT 2s", "k", "-ERR option MAXWAIT is given twice"},
		{"q k 1 MAXWAIT soon", "k", "-ERR invalid maximum wait 'soon'"},
		{"q k 1 MAXWAIT", "k", "-ERR wrong number"},
	} {
		r, args := newRoom(t), split("LIMITALL "+c.words)
		r.pipe(t, "POLICY SET q leaky-bucket 9 1/s", "POLICY SET TTL 9 1/s", "POLICY SET MAXWAIT 9 1/s", "LIMIT q k")
		before := r.state()
		cmd, _ := commands.Find(args)
		keys, got := string(bytes.Join(cmd.Keys(args), []byte(" "))), r.pipe(t, "LIMITALL "+c.words)[0]
		if keys != c.keys || len(cmd.Policies(args)) != len(cmd.Keys(args)) || !strings.HasPrefix(got, c.reply) {
			t.Errorf("%+v: keys %s, reply %s", c, keys, got)
		}
		if charged := r.state() != before; charged != strings.HasPrefix(got, "[:1") {
			t.Errorf("%s: %s, but charged is %t", c.words, got, charged)
		}
	}
}
