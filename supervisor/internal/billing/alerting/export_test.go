package alerting

// Find evaluates the named built-in rule and returns its findings.
func Find(name string, f *Facts) []Finding {
	for _, r := range rules {
		if r.name == name {
			return r.evaluate(f)
		}
	}
	panic("no rule " + name)
}
