package health

import "strings"

// checkUpstream reports a sidecar's problems with its upstream.
func (c *checker) checkUpstream() {
	if c.Info["upstream_up"] == "0" {
		c.addCritical("upstream", "This sidecar cannot reach its upstream", "%s. Meanwhile --fail %s decides, unless a policy or a rule says otherwise", strings.TrimSuffix(c.Info["upstream_why_down"], "."), c.Info["fail_mode"])
	}
	if text := c.Info["upstream_why_degraded"]; text != "" {
		c.addCritical("upstream_degraded", "The upstream of this sidecar does not decide all limits", "%s. Run stint status against %s", strings.TrimSuffix(text, "."), c.Info["upstream"])
	}
	if text := c.Info["upstream_memory_problem"]; text != "" {
		c.addWarning("upstream_memory", "The upstream of this sidecar is short of memory", "%s", text)
	}
	if text := c.Info["upstream_rules_problem"]; text != "" {
		c.addCritical("upstream_rules", "This sidecar does not enforce the rules of its upstream", "%s", text)
	}
	if text := c.Info["upstream_recent_error"]; text != "" {
		c.addCritical("upstream_error", "This sidecar had an error from its upstream in the last minute", "%s. docs/guides/hot-keys.md lists the permissions that the sidecar's user needs", text)
	}
}
