package health

// checkUsageGaps reports lost usage right away, so that operators can investigate before the invoices are due.
func (c *checker) checkUsageGaps() {
	if n := c.Number("usage_gaps"); n > 0 {
		c.addWarning("usage_gap", "Recorded usage is incomplete", "balances may be wrong, and exports fail for the periods that overlap a gap until you accept it: see stint gaps (not accepted: %d)", n)
	}
}
