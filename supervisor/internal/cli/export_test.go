package cli

// ParseAtFlag exposes parseAtFlag to the external tests.
var ParseAtFlag = parseAtFlag
