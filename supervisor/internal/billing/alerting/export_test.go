package alerting

// Find evaluates the named built-in alert rule on a tenant's usage data and returns the problems that it detects.
func Find(name string, f *Facts) []Finding {
	for _, r := range rules {
		if r.name == name {
			return r.evaluate(f)
		}
	}
	panic("no rule " + name)
}
