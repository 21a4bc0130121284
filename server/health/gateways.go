package health

func (c *checker) checkDroppedEnvoyCosts() {
	if names := c.Info["envoy_dropped_cost_recent"]; names != "" {
		c.addCritical("envoy_dropped_cost", "Costs that Envoy reports are not charged",
			"Envoy checks with hits_addend 0 and reports the cost afterwards, but a cost above the remaining limit is denied, so it is neither limited nor recorded. "+
				"In the Envoy rules, add \"force: true\" beside the policy of %s", names)
	}
}
