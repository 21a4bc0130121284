//go:build integration && unix

package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// replying answers the commands that are named, separated by spaces.
func replying(reply, names string) intercept {
	return func(command []string) string {
		if slices.Contains(strings.Fields(names), command[0]) {
			return reply
		}
		return ""
	}
}

const unknownCommand = "-ERR unknown command\r\n"

func bulkString(text string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text) }

func (m *migration) holdsEveryType() {
	m.b.T.Helper()
	for _, k := range everyType {
		m.holds(k.read, k.want)
		if ttl := m.send(m.target, "TTL "+k.key).(int64); ttl < 500 || ttl > 600 {
			m.b.T.Errorf("the TTL of %q is %d, want nearly 600", k.key, ttl)
		}
	}
}

func TestImportFromAManagedService(t *testing.T) {
	for name, f := range map[string]intercept{
		"no MEMORY":          replying(unknownCommand, "MEMORY"),
		"no lengths":         replying("-NOPERM\r\n", "MEMORY STRLEN HLEN LLEN SCARD ZCARD GETRANGE HSCAN SSCAN ZSCAN"),
		"no MULTI":           replying(unknownCommand, "MULTI"),
		"no EXEC":            replying(unknownCommand, "EXEC"),
		"MULTI hangs up":     replying(hangUp, "MULTI"),
		"shards":             replying("-CROSSSLOT Keys in request don't hash to the same slot\r\n", "EXEC"),
		"no keyspace":        replying(bulkString("# Server\r\nredis_version:7.1\r\n"), "INFO"),
		"no INFO or CLUSTER": replying("-ERR unsupported command\r\n", "INFO COMMAND CLUSTER HPTTL"),
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				m := singleMigration(b, nil)
				m.writeEveryType()
				m.throughProxy(f)
				m.imports(0, "8 copied")
				m.holdsEveryType()
			})
		})
	}
}

func TestImportSaysWhichDatabaseItHasGuessed(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "SET a 1", "SELECT 2", "MSET b 1 c 1")
		m.throughProxy(replying(bulkString("cluster_enabled:0\r\n"), "INFO"))
		m.want(0, "only database 0 was read", "import", m.url)
		m.url += "?db=2&socket_timeout=5"
		m.imports(0, "2 copied")
	})
}

func TestImportBelievesAnEmptyKeyspaceSectionUntilItFindsAKey(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.throughProxy(replying(bulkString("cluster_enabled:0\r\n\r\n# Keyspace\r\n"), "INFO"))
		if r := m.imports(1, ""); len(r.Warnings) > 0 {
			t.Errorf("an empty source has the warnings %q", r.Warnings)
		}
		m.send(m.source, "SET a 1")
		m.want(0, "only database 0 was read", "import", m.url)
	})
}

func TestImportTakesSeveralHostsOnlyOfACluster(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		port, other := b.Addr(), b.Addr()
		m := b.migration(b.started("redis", func(n *node) { n.Config.ClusterAddr = port }).Addr(), b.started("n", nil))
		m.send(m.source, "SET a 1")
		m.want(1, "import each host", "import", m.url+","+other)
		m.want(1, "import each host", "import", m.url+"?addr="+other)
		m.holds("EXISTS a", "0")
		m.want(0, "1 copied", "import", "redis://"+port+","+other)
	})
}

func TestImportDoesNotTakeOneNodeForACluster(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "SET a 1")
		m.throughProxy(func(command []string) string {
			if command[0] == "PTTL" && command[1] != "a" {
				return "-MOVED 1 127.0.0.1:1\r\n"
			}
			return replying("-NOPERM\r\n", "INFO CLUSTER")(command)
		})
		m.want(1, "the source is a Redis Cluster", "import", m.url)
	})
}

func TestImportNeverLengthensTheLifeOfACount(t *testing.T) {
	for name, c := range map[string]struct {
		before     string
		between    []string // the application's commands, after the import's first one for the value or the TTL
		value, ttl string
	}{
		"EXPIRE follows INCR": {"INCR k", []string{"EXPIRE k 60"}, "1", "60"},
		"the window restarts": {"SET k 99 EX 5", []string{"SET k 1 EX 60"}, "1", "5"},
		"before its EXPIRE":   {"SET k 99 EX 5", []string{"DEL k", "INCR k"}, "1", "5"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				m := singleMigration(b, nil)
				m.send(m.source, c.before)
				reads, pipelined := 0, false
				m.throughProxy(func(command []string) string {
					if command[0] == "MULTI" {
						pipelined = true
						return hangUp
					}
					if pipelined && (command[0] == "PTTL" || command[0] == "GETRANGE") {
						reads++
						if reads == 2 {
							m.send(m.source, c.between...)
						}
					}
					return ""
				})
				m.imports(0, "1 copied")
				m.holds("GET k", c.value)
				m.holds("TTL k", c.ttl)
			})
		})
	}
}

func TestAnImportThatLeavesKeysOutSaysSo(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "SET brief 1 EX 1")
		m.tap = func(pipeline []byte) {
			if bytes.Contains(pipeline, []byte("\nTYPE\r")) {
				during(2 * time.Second)
			}
		}
		m.want(1, "nothing was copied", "import", m.url)
		m.tap = nil
		m.send(m.source, "SET count 1 EX 60", "THROTTLE bucket 1 1/h")
		m.want(0, "Warning: 1 of 2 keys are left out", "import", m.url)
		m.throughProxy(replying("-NOPERM\r\n", "PTTL"))
		m.imports(1, "1 type, 1 read-error")
	})
}

func TestImportBlamesThePasswordOnlyIfItIsWrong(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		for reply, want := range map[string]string{
			"ERR max number of clients reached":                               "maxclients",
			"DENIED Redis is running in protected mode":                       "protected mode",
			"ERR wrong number of arguments for 'auth' command":                "has no users",
			"ERR Client sent AUTH, but no password is set":                    "wants no password",
			"ERR unknown command 'AUTH', with args beginning with: 'hunter2'": "rejected AUTH",
			"ERR invalid password":                                            "does not accept the user and password",
		} {
			m.throughProxy(replying("-"+reply+"\r\n", "AUTH"))
			code, _, said := m.run("import", m.url+"?password=hunter2")
			if code != 1 || !strings.Contains(said, want) || strings.Contains(said, "hunter2") {
				t.Errorf("%s: exit code %d, want 1 and %q:\n%s", reply, code, want, said)
			}
		}
	})
}

func TestImportSuggestsTLSIfTheSourceHangsUpAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.throughProxy(replying(hangUp, "INFO AUTH"))
		m.want(1, "rediss://", "import", m.url)
		m.want(1, "rediss://", "import", m.url, "--source-password", "x")
	})
}
