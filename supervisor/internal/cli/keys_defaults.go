package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// completeKeyScope fills in the project, environment and service account that key omits, wherever there is one obvious
// choice. Otherwise it returns a usage error that lists the choices.
func completeKeyScope(ctx context.Context, api *client.Client, key *wire.CreateKey) error {
	if key.Project != "" && key.Env != "" && key.ServiceAccount != "" {
		return nil
	}
	list, err := api.ListObjects(ctx, wire.ObjectsQuery{Tenant: string(key.Tenant)})
	if err != nil {
		return err
	}
	if len(list.Objects) == 0 {
		return fmt.Errorf("tenant %q was not found; create it with bulkhead tenant create", key.Tenant)
	}

	projects := map[string]*manifest.Project{}
	accountsByProject := map[string][]string{}
	for _, o := range list.Objects {
		switch spec := o.Spec.(type) {
		case *manifest.Project:
			projects[o.Name] = spec
		case *manifest.ServiceAccount:
			accountsByProject[o.Project] = append(accountsByProject[o.Project], o.Name)
		}
	}

	if key.Project == "" {
		names := slices.Sorted(maps.Keys(projects))
		withAccount := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return !slices.Contains(accountsByProject[name], key.ServiceAccount)
		})
		if len(withAccount) > 0 {
			names = withAccount
		}
		if problem := chooseOnly(&key.Project, names, "project", manifest.KindProject); problem != "" {
			return usageErrorf("%s", problem)
		}
	}
	project, ok := projects[key.Project]
	if !ok {
		return fmt.Errorf("project %q of tenant %q was not found; see bulkhead list projects --tenant %[2]s", key.Project, key.Tenant)
	}

	problems := []string{
		chooseOnly(&key.Env, candidateEnvironments(project, key.Personal), "env", manifest.KindProject),
		chooseOnly(&key.ServiceAccount, accountsByProject[key.Project], "service-account", manifest.KindServiceAccount),
	}
	problems = slices.DeleteFunc(problems, func(problem string) bool { return problem == "" })
	if len(problems) > 0 {
		return usageErrorf("%s", strings.Join(problems, "; "))
	}
	return nil
}

// candidateEnvironments returns the project's environments that suit a new key, sorted by name. For a service account
// key, those are the production environments, and for a personal key all others. If none suits, it returns all.
func candidateEnvironments(project *manifest.Project, isPersonal bool) []string {
	all := slices.Sorted(maps.Keys(project.Environments))
	suitable := slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		isProduction := project.Environments[name].ClassFor(name) == manifest.ClassProd
		return isProduction == isPersonal
	})
	if len(suitable) == 0 {
		return all
	}
	return suitable
}

// chooseOnly sets an empty *value, which belongs to the named flag, to the only one of choices. If there are none or
// several, it describes the problem. kind is the manifest kind that defines the choices.
func chooseOnly(value *string, choices []string, flag string, kind manifest.Kind) (problem string) {
	switch {
	case *value != "":
		return ""
	case len(choices) == 0:
		return fmt.Sprintf("there is no %s for the key; apply one first (see bulkhead explain %s)", kind, kind)
	case len(choices) > 1:
		return fmt.Sprintf("--%s is required: choose %s", flag, joinWords(choices, "or"))
	}
	*value = choices[0]
	return ""
}
