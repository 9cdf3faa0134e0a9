package state

import (
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// rekeySecrets replaces stored secrets with versions that are encrypted with a new cluster key. A secret that
// has changed since the command was prepared is left as it is.
func (t *tx) rekeySecrets(cmd *command.Rekey) error {
	now := map[string][]byte{}
	for _, s := range cmd.Secrets {
		if len(s.Old) == 0 || len(s.New) == 0 || len(s.New) > maxCAKeyBytes+maxWrappedDataKeyBytes+manifest.MaxSealed {
			return invalidCommandError("secrets", "Each secret must have an old and a new sealed value.")
		}
		now[string(s.Old)] = s.New
	}
	tenants, objects := t.tenants, t.objects
	tenants.scan("", func(id string, rec *tenant) bool {
		if next, ok := now[string(rec.DataKey)]; ok {
			renewed := *rec
			renewed.DataKey = next
			t.tenants = t.tenants.put(id, &renewed)
		}
		return true
	})
	objects.scan("", func(key string, o *object) bool {
		if s, ok := o.Object.Spec.(manifest.CredentialHolder); ok && s.Secret() != nil {
			if next, ok := now[string(s.Secret().Sealed)]; ok {
				renewed := *o
				renewed.Object.Spec = s.WithSecret(&manifest.Credential{Sealed: next})
				t.objects = t.objects.put(key, &renewed)
			}
		}
		return true
	})
	if t.cluster == nil {
		return nil
	}
	if next, ok := now[string(t.cluster.CAKey)]; ok {
		c := *t.cluster
		c.CAKey = next
		t.cluster = &c
	}
	return nil
}
