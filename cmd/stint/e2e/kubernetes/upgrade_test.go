//go:build kubernetes

package kubernetes

import "testing"

func TestUpgradeOldCluster(t *testing.T) { testUpgrade(t, 3, planned) }

func TestUpgradeOldSinglePod(t *testing.T) { testUpgrade(t, 1, soleRestart) }

func testUpgrade(t *testing.T, replicas int, tolerated tolerance) {
	t.Parallel()
	r := newNamespace(t).release("stint", replicas)
	r.image = oldImage
	r.must(r.tryInstall(oldChart, set(failOpen)...))
	r.awaitSettled()

	// The load keeps the old password, and its renewed connections show that it still works.
	r.underLoad(tolerated, func() { r.upgrade("image=" + *image) })
	r.wantUpgraded()
}

// wantUpgraded checks that all pods run the new image, with the counts of the old one.
func (r *release) wantUpgraded() {
	r.t.Helper()
	r.wantNoCrash()
	for name, p := range r.pods() {
		if got := p.Spec.Containers[0].Image; got != *image {
			r.t.Errorf("%s runs %s, want %s", name, got, *image)
		}
	}
	r.wantCounts()
}
