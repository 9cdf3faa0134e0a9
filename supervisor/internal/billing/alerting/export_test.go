package alerting

// Find returns the findings of the rule with this name.
func Find(name string, f *Facts) []Finding {
	for _, r := range rules {
		if r.name == name {
			return r.find(f)
		}
	}
	panic("no rule " + name)
}
