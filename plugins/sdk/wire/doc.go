// Package wire holds the gRPC protocol between the worker and a plugin process, generated from
// adapter.proto, and the conversions between its messages and the types of package provider.
//
// The conversions do not validate values. Package host validates everything that a plugin returns.
package wire

//go:generate sh generate.sh
