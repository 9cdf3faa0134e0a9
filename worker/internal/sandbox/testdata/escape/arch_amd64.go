package main

// archAttempts returns the attempts that exist only on amd64. Calling getpid by its x32 number bypasses a filter
// that checks only the regular numbers.
func archAttempts() map[string]func(params) error {
	return map[string]func(params) error{
		"x32": func(params) error { return call(0x40000000|39, 0, 0, 0) },
	}
}
