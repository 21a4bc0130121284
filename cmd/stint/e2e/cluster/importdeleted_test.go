//go:build unix

package cluster

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// deleteMatching deletes the target's keys that match a pattern.
func (m *migration) deleteMatching(pattern string) {
	m.b.T.Helper()
	for _, key := range m.send(m.target, "KEYS "+pattern).([]any) {
		m.send(m.target, "DEL "+key.(string))
	}
}

// patternsOfRetry returns the patterns of the keys that the guide deletes before another attempt.
func patternsOfRetry(t *testing.T) (patterns []string) {
	page, err := os.ReadFile("../../../../docs/guides/migration.md")
	if err != nil {
		t.Fatal(err)
	}
	loop := regexp.MustCompile(`for pattern in (.*); do`).FindSubmatch(page)
	if loop == nil {
		t.Fatal("the guide deletes no keys before another attempt")
	}
	return strings.Fields(string(bytes.ReplaceAll(loop[1], []byte("'"), nil)))
}

func TestAnImportLeavesADeletedKeyDeleted(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		m := b.migration(b.started("redis", nil).Addr(), c.nodes.Without(c.nodes.AwaitLeader())[0])
		m.send(m.source, "SET LIMITS:n 5 EX 600", "HSET LIMITS:h b 1 a 2", "SET LIMITS:refreshed 1 EX 600", "SET LIMITS:counted 1")
		m.imports(0, "4 copied")
		m.send(m.source, "INCR LIMITS:refreshed")
		m.imports(0, "1 refreshed, 3 unchanged")

		m.deleteMatching("LIMITS:*")
		m.send(m.source, "INCR LIMITS:counted")
		m.imports(0, "1 copied, 3 deleted", "--dry-run")
		m.imports(0, "1 copied, 3 deleted")
		m.want(0, "3 kept: stint has deleted them", "import", m.url)
		m.holds("KEYS LIMITS:*", "[LIMITS:counted]")

		const receipt = "stint:import:{1}00"
		m.send(m.target, "SET "+receipt+" 1")
		for _, pattern := range patternsOfRetry(t) {
			m.deleteMatching(pattern)
		}
		m.imports(0, "4 copied")
		m.holds("EXISTS "+receipt, "1")
	})
}

func TestAKeyThatExpiredInStintIsNotTakenForDeleted(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "SET next 1 EX 60", "SET renewed 1 EX 60", "SET ending 1 EX 60")
		m.imports(0, "3 copied")
		m.send(m.source, "EXPIRE renewed 600", "PEXPIRE ending 60200")
		during(60 * time.Second)
		m.send(m.source, "SET next 1 EX 60")
		if r := m.imports(0, "2 copied"); r.Expired != 1 {
			t.Errorf("%d keys have expired, want 1", r.Expired)
		}
	})
}

// TestAFingerprintAloneProvesNoDeletion removes the confirmations, which leaves the fingerprints of release 0.9, or
// of an import that was interrupted before or after it wrote the keys.
func TestAFingerprintAloneProvesNoDeletion(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "SET written 5 EX 600", "SET unwritten 5 EX 600")
		m.imports(0, "2 copied")
		m.send(m.target, "LTRIM stint:import:1 0 0", "DEL unwritten")
		m.imports(0, "1 copied, 1 unchanged")

		m.send(m.target, "DEL written unwritten")
		m.imports(0, "2 deleted")
	})
}

func TestAKeyThatDidNotFitIsCopiedByTheRepeat(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		target := b.started("n", func(n *node) { n.Config.MaxMemory = 1 << 20 })
		m := b.migration(b.started("redis", nil).Addr(), target)
		m.send(m.source, "SETRANGE a 900000 x", "SETRANGE b 900000 x")
		m.want(1, "stint is nearly out of memory", "import", m.url)

		target.Stop()
		target.Config.MaxMemory = 16 << 20
		target.Start()
		m = b.migration(m.source.Addr(), target)
		m.imports(0, anyCounts)
		m.holds("EXISTS a b stint:import:1", "3")
	})
}
