package echo_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead/plugins/echo"
	"github.com/bulkhead-ai/bulkhead/plugins/plugintest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

func TestAdapterPassesConformanceSuiteInProcess(t *testing.T) {
	plugintest.Run(t, func(*testing.T) provider.Adapter { return echo.New() }, plugintest.Options{UsageField: "prompt_tokens"})
}

func TestAdapterPassesConformanceSuiteAsPluginProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("links a program; `make smoke` runs it")
	}
	bin := plugintest.Build(t, "github.com/bulkhead-ai/bulkhead/plugins/echo/bulkhead-provider-echo")
	a := plugintest.Start(t, plugintest.Config(t, bin))
	plugintest.Run(t, func(*testing.T) provider.Adapter { return a }, plugintest.Options{UsageField: "prompt_tokens"})
}
