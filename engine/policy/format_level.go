package policy

// ReceiptsLevel is the format level (see engine.FormatLevel) from which on there are receipts, ledgers, and policies
// with a History.
const ReceiptsLevel = 10

// InvoiceLevel is the format level from which on gaps and unrecorded usage are stored, a dropped history has a grace
// period, and only the tails of ledgers and grants are saved.
const InvoiceLevel = 12

// OverageLevel is the format level from which on grants pay for overage and may be kept, histories have the overage and
// the settled usage, and any calendar quota may have a limit of 0.
const OverageLevel = 13

// SavedCountLevel is the format level from which on the count of a calendar quota outlives a conversion.
const SavedCountLevel = 14

// Level is the format level that a program must know to read the policy.
func (p *Policy) Level() int {
	if p.calendarEdit.at != 0 {
		return UndoLevel
	}
	if p.zeros || isZeroQuota(p.Kind, p.Limit) {
		return OverageLevel
	}
	if p.HasLapsed() {
		return InvoiceLevel
	}
	if p.HasTiers() || p.IsLifetime() || p.grants {
		return PlansLevel
	}
	if p.History > 0 {
		return ReceiptsLevel
	}
	if p.Horizon != 0 {
		return LoansLevel
	}
	if p.Day != 0 || p.days {
		return BillingLevel
	}
	if IsRule(p.Name) || p.lengths != (prefixLengths{}) {
		return RulesLevel
	}
	return p.Kind.Level()
}

// Level is the format level (see engine.FormatLevel) that a program must know to read the policies.
func (s *Set) Level() int {
	if s.level != nil {
		return s.level()
	}
	return s.highestFormatLevel()
}

func (s *Set) highestFormatLevel() (level int) {
	if s.attachments != nil || len(s.retired) > 0 {
		level = RevisionsLevel
	}
	level = max(level, s.attachments.tombstoneFormatLevel(), s.attachments.declaredFormatLevel())
	for name := range s.retired {
		level = max(level, s.Retired([]byte(name)).Level())
	}
	for _, p := range s.byName {
		level = max(level, p.Level())
	}
	return level
}
