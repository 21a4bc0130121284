package health

import "strings"

// upstream judges a sidecar.
func (j *judge) upstream() {
	if j.Info["upstream_up"] == "0" {
		j.bad("upstream", "This sidecar cannot reach its upstream", "%s. Meanwhile --fail %s decides, unless a policy or a rule says otherwise", strings.TrimSuffix(j.Info["upstream_why_down"], "."), j.Info["fail_mode"])
	}
	if text := j.Info["upstream_why_degraded"]; text != "" {
		j.bad("upstream_degraded", "The upstream of this sidecar does not decide all limits", "%s. Run stint status against %s", strings.TrimSuffix(text, "."), j.Info["upstream"])
	}
	if text := j.Info["upstream_memory_problem"]; text != "" {
		j.warn("upstream_memory", "The upstream of this sidecar is short of memory", "%s", text)
	}
	if text := j.Info["upstream_rules_problem"]; text != "" {
		j.bad("upstream_rules", "This sidecar does not enforce the rules of its upstream", "%s", text)
	}
	if text := j.Info["upstream_recent_error"]; text != "" {
		j.bad("upstream_error", "This sidecar had an error from its upstream in the last minute", "%s. docs/guides/hot-keys.md lists the rights that its user needs", text)
	}
}
