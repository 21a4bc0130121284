//go:build integration && unix

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// project updates a volume as the kubelet does: each name is a symlink through ..data, which it swaps by a rename.
func project(t *testing.T, volume string, files map[string]string) {
	t.Helper()
	data := filepath.Join(volume, "..data")
	old, _ := os.Readlink(data)
	dir, err := os.MkdirTemp(volume, "..version")
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	err = errors.Join(err, os.Symlink(filepath.Base(dir), data+"_tmp"), os.Rename(data+"_tmp", data))
	for name := range files {
		if failed := os.Symlink(filepath.Join("..data", name), filepath.Join(volume, name)); !errors.Is(failed, os.ErrExist) {
			err = errors.Join(err, failed)
		}
	}
	if old != "" {
		err = errors.Join(err, os.RemoveAll(filepath.Join(volume, old)))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestWatchFollowsKubernetesVolumes(t *testing.T) {
	t.Parallel()
	const (
		api    = "policies:\n  api: {fixed-window: {limit: 5, period: 1d}}\n"
		domain = "descriptors:\n- {key: k, rate_limit: {unit: hour, requests_per_unit: 5}}\ndomain: "
	)
	config, envoy := t.TempDir(), t.TempDir()
	files := map[string]string{"policies": api + "  web: {fixed-window: {limit: 5, period: 1d}}\n", "rules": "rules:\n- policy: api\n", "token": "one"}
	project(t, config, files)
	project(t, envoy, map[string]string{"a.yaml": domain + "a\n"})
	s := start(t, "--watch", "--http-addr", "127.0.0.1:0", "--envoy-rules", envoy, "--policies", filepath.Join(config, "policies"),
		"--rules", filepath.Join(config, "rules"), "--http-token-file", filepath.Join(config, "token"))
	c := s.Dial()
	await := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			testnet.Eventually(t, "INFO has "+line, func() bool { return strings.Contains(fmt.Sprint(c.Do("INFO")), "\n"+line+"\r\n") })
		}
	}
	admits := func(token string) bool {
		status, _, _ := askHTTP(t, s.HTTP()+"/check", "X-Stint-Token", token)
		return status != 401
	}

	files["policies"], files["token"] = api, "" // the last policy is removed, which a swap may do
	project(t, config, files)
	project(t, envoy, map[string]string{"a.yaml": domain + "a\n", "b.yaml": domain + "b\n"})
	await("drift0_title:The policies file omits policies that keep deciding", "reload_failing:http-token-file")
	s.AwaitLog("watch: the rules are read again")
	if !admits("one") || admits("") {
		t.Error("an empty file has changed the token")
	}
	if _, out, _ := tool(t, "status", "--addr", s.Addr); !strings.Contains(out, "--http-token-file has failed") {
		t.Errorf("stint status:\n%s", out)
	}

	files["token"] = "two"
	project(t, config, files)
	await("reload_failing:")
	if admits("one") || !admits("two") {
		t.Error("the token is not reloaded")
	}
	s.Stop()
	if log := s.Log(); strings.Contains(log, "SIGHUP") || strings.Count(log, "the rules are read again") != 1 {
		t.Errorf("want one reload of rules, those of Envoy:\n%s", log)
	}
}
