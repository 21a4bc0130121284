//go:build integration && unix

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// fieldsOf reads a line of CLIENT LIST.
func fieldsOf(line string) map[string]string {
	fields := map[string]string{}
	for f := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(f, "=")
		fields[name] = value
	}
	return fields
}

// listed is the lines of CLIENT LIST by the names of the connections.
func listed(text string) map[string]map[string]string {
	all := map[string]map[string]string{}
	for line := range strings.Lines(text) {
		f := fieldsOf(line)
		all[f["name"]] = f
	}
	return all
}

// TestOperatorListsAndKillsClients speaks as a library does.
func TestOperatorListsAndKillsClients(t *testing.T) {
	t.Parallel()
	s := start(t)
	for _, proto := range []int{2, 3} {
		t.Run(fmt.Sprint("RESP", proto), func(t *testing.T) {
			ops := goredis.NewClient(&goredis.Options{Addr: s.Addr, Protocol: proto, ClientName: "ops", PoolSize: 1})
			defer ops.Close()
			web := s.Dial()
			expect(t, web.Do("CLIENT", "SETNAME", "web"), "OK")
			expect(t, web.Do("SELECT", "7"), "OK")
			expect(t, web.Do("THROTTLE", "k", "100", "1/h", "0"), ints(1, 100, 100, 0, 0))

			text, err := ops.ClientList(t.Context()).Result()
			if err != nil {
				t.Fatal(err)
			}
			all := listed(text)
			w := all["web"]
			for name, want := range map[string]string{
				"addr": web.LocalAddr().String(), "laddr": s.Addr, "db": "7", "cmd": "throttle", "resp": "2", "flags": "N", "user": "default", "tot-cmds": "3", "idle": "0", "omem": "0",
			} {
				if w[name] != want {
					t.Errorf("%s=%s, want %s, in\n%s", name, w[name], want, text)
				}
			}
			if o := all["ops"]; o["cmd"] != "client|list" || o["resp"] != fmt.Sprint(proto) || o["lib-name"] == "" {
				t.Errorf("the own line is %v", o)
			}
			info, err := ops.ClientInfo(t.Context()).Result()
			if err != nil {
				t.Fatal(err)
			}
			if info.Name != "ops" || info.Resp != proto || info.LastCmd != "client|info" || info.Addr != all["ops"]["addr"] || info.TotalNetIn == 0 {
				t.Errorf("CLIENT INFO gives %+v", info)
			}

			if n, err := ops.ClientKillByFilter(t.Context(), "ID", w["id"]).Result(); err != nil || n != 1 {
				t.Errorf("CLIENT KILL ID: %d, %v", n, err)
			}
			web.Closed()
			again := s.Dial()
			expect(t, again.Do("PING"), "PONG")
			if err := ops.ClientKill(t.Context(), again.LocalAddr().String()).Err(); err != nil {
				t.Error(err)
			}
			again.Closed()
			if err := ops.ClientKill(t.Context(), again.LocalAddr().String()).Err(); err == nil || !strings.Contains(err.Error(), "ERR No such client") {
				t.Errorf("killed twice: %v", err)
			}
			// The one that asks is spared, and answered when it is not.
			if n, err := ops.ClientKillByFilter(t.Context(), "TYPE", "normal").Result(); err != nil || n != 0 {
				t.Errorf("only itself is left: %d, %v", n, err)
			}
			if err := ops.ClientKill(t.Context(), all["ops"]["addr"]).Err(); err != nil {
				t.Errorf("itself: %v", err)
			}
			if err := ops.Ping(t.Context()).Err(); err != nil {
				t.Errorf("the library does not connect again: %v", err)
			}
		})
	}
}

// TestAClientThatDoesNotReadIsSeen has one send and not read: the list tells
// which it is, by the replies that it holds, and that it can be closed.
func TestAClientThatDoesNotReadIsSeen(t *testing.T) {
	t.Parallel()
	s := start(t)
	deaf, ops := s.Dial(), s.Dial()
	expect(t, deaf.Do("CLIENT", "SETNAME", "deaf"), "OK")
	echo := command("ECHO", strings.Repeat("x", 900<<10))
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_ = deaf.SetDeadline(time.Now().Add(ioTimeout))
		for range 64 {
			if _, err := deaf.Write([]byte(echo)); err != nil {
				return
			}
		}
	}()
	testnet.Eventually(t, "what it does not read shows", func() bool {
		f := listed(ops.Do("CLIENT", "LIST").(string))["deaf"]
		return f["omem"] != "" && f["omem"] != "0"
	})
	expect(t, ops.Do("CLIENT", "KILL", deaf.LocalAddr().String()), "OK")
	<-sent
	testnet.Eventually(t, "it is gone", func() bool { return listed(ops.Do("CLIENT", "LIST").(string))["deaf"] == nil })
}

// TestClientsOfAUnixSocketAreListed tells them by their flag.
func TestClientsOfAUnixSocketAreListed(t *testing.T) {
	t.Parallel()
	path := testnet.SocketPath(t)
	s := start(t, "--addr", "127.0.0.1:0", "--addr", "unix:"+path)
	s.AwaitLog("addr=unix:" + path)
	a := dial(t, "unix", path)
	expect(t, a.Do("CLIENT", "SETNAME", "local"), "OK")
	f := listed(s.Dial().Do("CLIENT", "LIST").(string))["local"]
	if f["flags"] != "U" || f["addr"] != path+":0" || f["laddr"] != path {
		t.Errorf("%v", f)
	}
}

// TestMaxclientsBeyondTheOpenFilesIsRefused runs under a limit that has room
// for a hundred clients and a few.
func TestMaxclientsBeyondTheOpenFilesIsRefused(t *testing.T) {
	t.Parallel()
	s := launchBy(t, []string{"sh", "-c", `ulimit -n 150 && exec "$0" "$@"`}, "--max-clients", "100", "--durability", "none")
	s.awaitListening()
	c := s.Dial()
	got, _ := c.Do("CONFIG", "SET", "maxclients", "118").(Error)
	if !strings.Contains(string(got), "limit is 150, which is only enough for 117 clients") || !strings.Contains(string(got), "ulimit -n") {
		t.Errorf("118 clients: %q", got)
	}
	expect(t, c.Do("CONFIG", "SET", "maxclients", "117"), "OK")
}
