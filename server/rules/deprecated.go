package rules

// ParsePolicies is [ReadPolicies] for the content of a file that errors call name. The deprecated package
// policyfile forwards to it.
func ParsePolicies(name string, data []byte) (*Policies, error) { return parsePolicies(name, data) }
