//go:build integration && !race

package packaging

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// fromGuide returns the first group of a pattern in docs/operate/kubernetes.md.
func fromGuide(t *testing.T, pattern string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(read(t, "docs/operate/kubernetes.md"))
	if m == nil {
		t.Fatalf("docs/operate/kubernetes.md has nothing like %s", pattern)
	}
	return m[1]
}

// TestTheKubernetesGuide runs the pods and Jobs of the guide's values as processes: a first limit, the
// scheduled backup, and a restore onto empty volumes.
func TestTheKubernetesGuide(t *testing.T) {
	needHelm(t)
	file, claim := filepath.Join(t.TempDir(), "stint-values.yaml"), t.TempDir()
	write(t, file, fromGuide(t, "(?ms)^```yaml\n(.*?)^```$"))
	values := "--values=" + file
	runJob := func(t *testing.T, pod podTemplate, service string, server *container) {
		t.Helper()
		c := pod.Spec.Containers[0]
		if code, out := job(t, pod, c, "="+service+":", "="+server.ip+":", "/etc/secret", server.mounts["/etc/secret"], "/backup", claim); code != 0 {
			t.Fatalf("%q: exit code %d\n%s", c.Args, code, out)
		}
	}

	t.Run("install and back up", func(t *testing.T) {
		three := pods(t, t.TempDir(), values)
		run(t, three...)
		reply := strings.Join(strings.Fields(three[0].call(t, strings.Fields(fromGuide(t, `stint call (LIMIT .*)`))...)), " ")
		if want := fromGuide(t, "`(remaining \\d+)`"); !strings.Contains(reply, want) {
			t.Errorf("the first check replies %q, want %s", reply, want)
		}
		three[0].call(t, "THROTTLE", "quota", "1000", "1/d", "7")
		runJob(t, render(t, values)["CronJob/"+fromGuide(t, `--from=cronjob/(\S+)`)].pod(), "stint", three[1])
	})

	t.Run("restore", func(t *testing.T) {
		restore := fromGuide(t, `--set (restore\S+existingClaim\S+)`)
		three := pods(t, t.TempDir(), values, restore)
		for _, c := range three {
			c.unready = "restore"
		}
		run(t, three...)
		for name, o := range render(t, values, restore) {
			if strings.HasPrefix(name, "Job/stint-restore-") {
				runJob(t, o.pod(), "stint-0.stint-nodes", three[0])
			}
		}
		if reply := three[0].call(t, "THROTTLE", "quota", "1000", "1/d", "0"); !slices.Contains(strings.Fields(reply), "993") {
			t.Errorf("the restored cluster replies\n%s\nwant 993 remaining", reply)
		}
	})
}
