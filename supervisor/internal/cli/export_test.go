package cli

// ParseAtFlag is for tests.
var ParseAtFlag = parseAtFlag
