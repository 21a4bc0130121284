//go:build unix

package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func (c *caller) conn(addr string) *harness.Conn {
	if c.conns[addr] == nil {
		c.conns[addr] = c.system.Conn(c.name, addr)
	}
	return c.conns[addr]
}

func (c *caller) do(r *request, command ...string) (any, error) {
	reply, err := c.conn(r.node.Addr()).Do(c.timeoutAt(r.node), command...)
	r.effect = harness.OutcomeOf(err)
	_, r.errorReply = errors.AsType[harness.ReplyError](err)
	return reply, err
}

// rowOf reads the fields that all limits reply, and the reason if it follows.
func rowOf(reply any) (allowed bool, w row) {
	fields := reply.([]any)
	w = row{limit: fields[1].(int64), remaining: fields[2].(int64), reset: time.Duration(fields[4].(int64)) * time.Millisecond}
	if len(fields) > 5 {
		w.reason = fields[5].(string)
	}
	return fields[0].(int64) > 0, w
}

func sendLimit(c *caller, r *request) error {
	command := []string{"LIMIT", r.keys[0].policy.name, r.keys[0].name(), fmt.Sprint(r.cost)}
	if r.via.peeks {
		command = append(command, "PEEK")
	}
	reply, err := c.do(r, command...)
	if err == nil {
		r.rows = make([]row, 1)
		r.allowed, r.rows[0] = rowOf(reply)
	}
	return err
}

// commandFor returns a LIMITALL or a CHECK.
func commandFor(name string, r *request) []string {
	command := []string{name}
	for _, k := range r.keys {
		command = append(command, k.policy.name, k.name(), fmt.Sprint(r.cost))
	}
	return command
}

// rowsOf reads the limits of a reply to LIMITALL or CHECK.
func rowsOf(limits any) (rows []row) {
	for _, fields := range limits.([]any) {
		_, w := rowOf(fields.([]any)[1:])
		rows = append(rows, w)
	}
	return rows
}

func sendLimitAll(c *caller, r *request) error {
	reply, err := c.do(r, commandFor("LIMITALL", r)...)
	if err != nil {
		return err
	}
	r.allowed, r.rows = reply.([]any)[0].(int64) > 0, rowsOf(reply.([]any)[3])
	return nil
}

func sendRESPCheck(withID bool) func(*caller, *request) error {
	return func(c *caller, r *request) error {
		command := commandFor("CHECK", r)
		if withID {
			command = append(command, "ID", r.uniqueID())
		}
		reply, err := c.do(r, command...)
		if err != nil {
			return err
		}
		fields := reply.([]any)
		r.allowed, r.rows = fields[0] == int64(http.StatusOK), rowsOf(fields[4])
		if r.allowed {
			return nil
		}
		var body checkBody
		err = json.Unmarshal([]byte(fields[2].(string)), &body)
		if body.Code == outcomeUnknown {
			r.effect = harness.Unknown
		}
		return err
	}
}

// unlabelledMode recognises a failure mode in a response that has no field for it. Mode local shows a share of the
// limit, which is less than the limit ever was. Modes open and closed know no time of reset, and closed waits a second.
func unlabelledMode(r *request, w row, wait time.Duration) string {
	switch {
	case w.limit > 0 && w.limit < r.keys[0].limit:
		return "local"
	case r.allowed && w.reset == 0 && w.remaining == 0:
		return "open"
	case !r.allowed && wait == time.Second:
		return "closed"
	}
	return ""
}

func sendThrottle(c *caller, r *request) error {
	reply, err := c.do(r, "THROTTLE", r.keys[0].String(), fmt.Sprint(throttle.limit), "1/30d", fmt.Sprint(r.cost))
	if err != nil {
		return err
	}
	var w row
	r.allowed, w = rowOf(reply)
	w.reason = unlabelledMode(r, w, time.Duration(reply.([]any)[3].(int64))*time.Millisecond)
	r.rows = []row{w}
	return nil
}

func sendIncr(script ...string) func(*caller, *request) error {
	if script == nil {
		script = []string{"INCRBY"}
	}
	return func(c *caller, r *request) error {
		reply, err := c.do(r, append(script[:len(script):len(script)], r.keys[0].String(), fmt.Sprint(r.cost))...)
		return counted(r, reply, err)
	}
}

// counted takes the reply of INCRBY as that of a limit that is never reached.
func counted(r *request, reply any, err error) error {
	if e, ok := reply.(harness.ReplyError); ok {
		err = e
	}
	r.effect = harness.OutcomeOf(err)
	if err == nil {
		r.allowed, r.rows = true, []row{{limit: incr.limit, remaining: incr.limit - reply.(int64)}}
	}
	return err
}

func sendMulti(c *caller, r *request) error {
	conn := c.conn(r.node.Addr())
	if err := conn.Send(timeout, []string{"MULTI"}, []string{"INCRBY", r.keys[0].String(), fmt.Sprint(r.cost)}, []string{"EXEC"}); err != nil {
		return counted(r, nil, err)
	}
	replies, err := conn.Receive(3)
	if err != nil {
		return counted(r, nil, err)
	}
	if results, ok := replies[2].([]any); ok {
		return counted(r, results[0], nil)
	}
	return counted(r, replies[2], nil)
}

// sendToClusterPort follows redirections as a Redis Cluster client does, which takes them as not applied.
func sendToClusterPort(c *caller, r *request) error {
	for addr, hops := r.node.Config.ClusterAddr, 0; ; hops++ {
		reply, err := c.conn(addr).Do(timeout, "INCRBY", r.keys[0].String(), fmt.Sprint(r.cost))
		moved, _ := errors.AsType[harness.ReplyError](err)
		if moved.Code() != "MOVED" {
			return counted(r, reply, err)
		}
		addr = strings.Fields(string(moved))[2]
		if hops == 3 {
			r.effect = harness.NotApplied
			return err
		}
	}
}
