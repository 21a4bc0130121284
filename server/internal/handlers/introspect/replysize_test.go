package introspect

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// largest are the calls with the largest replies, by the full name of each store command
// that a pipeline runs many of at a time, and of each connection command that an event loop
// runs. Those without arguments need no entry.
var largest = map[string]string{
	"enforce":   "ENFORCE open" + strings.Repeat(" together unknown k 1 open - - -", 64),
	"rules|get": "RULES GET @login k", "borrow": "BORROW p0 k x 1",
	"throttle": "THROTTLE k 9 1", "leak": "LEAK k 9 1", "refund": "REFUND leases 1", "cl.throttle": "CL.THROTTLE k 9 1 1",
	"window": "WINDOW log 9 1h LOG", "acquire": "ACQUIRE leases 999 1h", "renew": "RENEW leases x 1h", "release": "RELEASE leases x",
	"check":  "CHECK p0 k 1", // the store never runs it
	"settle": "SETTLE" + strings.Repeat(" k x 1", command.MaxLimits),
	"limit":  "LIMIT p0 k", "limitall": "LIMITALL" + strings.Repeat(" p0 k 1", command.MaxLimits), "inspect": "INSPECT leases",
	"policy|set": "POLICY SET p0 token-bucket 9 1", "policy|get": "POLICY GET p0", "policy|del": "POLICY DEL p1",
	"override|set": "OVERRIDE SET p0 k BLOCK NOTE " + strings.Repeat("x", policy.MaxNote), "override|get": "OVERRIDE GET p0 k", "override|del": "OVERRIDE DEL p0 k",
	"grant": "GRANT p0 k 1 ID x", "resetlimit": "RESETLIMIT p0 k", "gap|accept": "GAP ACCEPT x",
	"unrecorded|add": "UNRECORDED ADD p0 node 1 0 1 1 0 0 0", "policy|grants": "POLICY GRANTS p0",
	"del": "DEL a b", "unlink": "UNLINK a b", "exists": "EXISTS a b", "type": "TYPE log", "ttl": "TTL log", "pttl": "PTTL log",
	"hello": "HELLO 3", "auth": "AUTH x", "select": "SELECT 99", "ping": "PING", "echo": "ECHO x",
	"client|setname": "CLIENT SETNAME x", "client|setinfo": "CLIENT SETINFO LIB-NAME x", "client|no-evict": "CLIENT NO-EVICT x",
	"cluster|keyslot": "CLUSTER KEYSLOT x",
	"client|no-touch": "CLIENT NO-TOUCH x", "client|tracking": "CLIENT TRACKING x", "client|caching": "CLIENT CACHING YES", "cluster": "CLUSTER INFO",
}

// TestOnlySlowCommandsHaveLargeReplies holds what bounds the memory of a pipeline: a few
// bytes must not ask for many, a thousand times over, of a command that is not run by itself.
func TestOnlySlowCommandsHaveLargeReplies(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	exec, at := command.Executor{Table: commands}, now.UnixNano()
	do := func(words ...string) string {
		args := split(strings.Join(words, " "))
		cmd, line := commands.Find(args)
		if cmd == nil {
			return "-" + line
		}
		tx := ks.Begin(at)
		defer tx.End()
		out, _ := exec.Execute(tx, []store.Request{{Args: args, Cmd: cmd.Index(), Proto: 2}}, nil)
		return string(out)
	}
	var policies []policy.Policy
	for i := range 1000 {
		p, err := policy.Parse(fmt.Append(nil, "p", i), [][]byte{[]byte("token-bucket"), []byte("9"), []byte("1")})
		if err != nil {
			t.Fatal(err)
		}
		policies = append(policies, p)
	}
	tx := ks.Begin(at)
	if _, err := tx.ApplyPolicies(policies, engine.PolicyFile{Hash: "x"}); err != nil {
		t.Fatal(err)
	}
	tx.End()
	for i := range 500 {
		do("ACQUIRE", "leases", "1000", "1h", "1", "ID", fmt.Sprintf("%0*d", limit.MaxLeaseID, i))
		do("WINDOW", "log", "1000", "1h", "LOG")
		do("THROTTLE", fmt.Sprintf("%0256d", i), "1", "1")
	}
	s := newServer()
	conn := newConn(s)
	conn.Name, conn.LibName, conn.LibVer = strings.Repeat("n", maxConnName), strings.Repeat("l", maxConnName), strings.Repeat("v", maxConnName)

	for _, cmd := range commands.All {
		if strings.Contains("strings hashes lists sets sorted sets scripts keys transactions messages", cmd.Group) && largest[cmd.FullName()] == "" {
			continue // their replies are what clients have stored, and a batch ends when there are enough
		}
		line := largest[cmd.FullName()]
		if line == "" {
			line = strings.ReplaceAll(cmd.FullName(), "|", " ")
		}
		words := strings.Fields(line)
		var reply string
		most := 4 << 10
		switch {
		case cmd.Run != nil && cmd.Flags&command.Slow == 0:
			reply = do(words...)
			if !cmd.Immediate() {
				most = 32 << 10
			}
		case cmd.Conn != nil && cmd.Immediate():
			reply = call(t, s, conn, words...)
		default:
			continue
		}
		if strings.HasPrefix(reply, "-ERR wrong number") {
			t.Errorf("%s: the call with the largest reply is missing here", cmd.FullName())
		}
		if len(reply) > most {
			t.Errorf("%s replies %d bytes: it has to be Slow, or at least not Fast", cmd.FullName(), len(reply))
		}
	}
}
