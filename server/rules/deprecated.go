package rules

// ParsePolicies is like [ReadPolicies], but takes the file's content. name is used in errors. The deprecated
// package policyfile forwards to it.
func ParsePolicies(name string, data []byte) (*Policies, error) { return parsePolicies(name, data) }
