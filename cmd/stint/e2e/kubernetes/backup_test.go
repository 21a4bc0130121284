//go:build kubernetes

package kubernetes

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/kubernetes/internal/ledger"
)

// backUp takes a backup under load, and returns the ledger that a restored release must satisfy.
func (r *release) backUp(take func()) ledger.Ledger {
	r.t.Helper()
	r.wantCounts()
	atBackup := r.ledger
	r.underLoad(flawless, take)
	for i := range atBackup {
		atBackup[i].Max = r.ledger[i].Max
	}
	return atBackup
}

// runBackupJob runs the CronJob now.
func (r *release) runBackupJob(name string) {
	r.t.Helper()
	r.kubectl("create", "job", name, "--from=cronjob/"+r.name+"-backup")
	r.kubectl("wait", "--for=condition=Complete", "job/"+name, "--timeout=2m")
}

// backups lists the claim of the CronJob.
func (r *release) backups() []string {
	r.t.Helper()
	r.startClient("lister",
		map[string]any{"volumes": []any{map[string]any{"name": "backups", "persistentVolumeClaim": map[string]any{"claimName": r.name + "-backup"}}}},
		map[string]any{"volumeMounts": []any{map[string]any{"name": "backups", "mountPath": "/backups"}}})
	defer r.kubectl("delete", "pod", "lister")
	return lines(r.kubectl("exec", "lister", "--", "/client", "list", "/backups"))
}

func TestBackup(t *testing.T) {
	t.Parallel()
	// The schedule is for leap days, so that only the test starts jobs.
	r := start(t, "stint", 3, failOpen, "backup.schedule=0 0 29 2 *", "backup.keep=2")

	r.step("PipeIntoANewNamespace", func(t *testing.T) {
		var backup string
		atBackup := r.backUp(func() { backup = r.stint(0, "backup", "-") })

		restored := newNamespace(t).release("stint", 3)
		restored.ledger = atBackup
		restored.must(restored.tryInstall(*chart, set(failOpen, "restore.enabled=true")...))
		restored.awaitPods("wait for the backup", func(p pod) bool {
			if !p.readySince().IsZero() {
				t.Fatalf("%s is ready before the restore", p.Metadata.Name)
			}
			return !p.runningSince().IsZero() && time.Since(p.runningSince()) > 10*time.Second // five probes
		}, 0, 1, 2)
		restored.must(run(strings.NewReader(backup), restored.kubectlCommand("exec", "-i", "stint-0", "--", "stint", "restore", "-")...))
		restored.awaitSettled()
		restored.wantCounts()
	})

	r.step("CronJobAndRestoreFromItsClaim", func(t *testing.T) {
		r.runBackupJob("backup-1")
		first := r.backups()
		r.runBackupJob("backup-2")
		atBackup := r.backUp(func() { r.runBackupJob("backup-3") })
		if kept := r.backups(); len(first) != 1 || len(kept) != 2 || slices.Contains(kept, first[0]) {
			t.Errorf("the claim has %v after one job and %v after three, want the newest two", first, kept)
		}

		// A claim cannot be used from another namespace.
		restored := r.release("restored", 3)
		restored.ledger = atBackup
		restored.must(restored.tryInstall(*chart, set(failOpen, "restore.enabled=true", "restore.existingClaim=stint-backup")...))
		restored.awaitSettled()
		restored.wantCounts()
		restored.helm("uninstall", restored.name)
	})

	// The claim is kept, and its spec is immutable.
	r.step("ScheduleOffAndOn", func(t *testing.T) {
		kept := r.backups()
		r.upgrade("backup.schedule=", "confirmRemoval=backup.schedule")
		r.helm("rollback", r.name)
		r.kubectl("get", "cronjob", "stint-backup")
		if now := r.backups(); !slices.Equal(now, kept) {
			t.Errorf("the claim had %v, and has %v", kept, now)
		}
	})

	r.step("RecoverFromTwoLostVolumes", func(t *testing.T) {
		// Only the leader is sure to have every acknowledged unit.
		r.lead(0)
		r.underLoad(outage, func() {
			r.holdAt(1)
			r.kubectl("delete", "persistentvolumeclaims", "state-stint-1", "state-stint-2", "--timeout=2m")
			r.holdAt(3)
			r.awaitPods("run on empty volumes", func(p pod) bool { return !p.runningSince().IsZero() }, 1, 2)
			r.await("stint-0 to notice the outage", patience, func() error {
				info, err := r.tryStint(0, "call", "RAFT", "INFO")
				if err == nil && !slices.Contains(lines(info), "serving:0") {
					return fmt.Errorf("it serves:\n%s", info)
				}
				return err
			})
			r.logf("%s", r.stint(0, "recover", "--yes"))
			r.awaitSettled()
		})
	})
}
