# Argo CD health checks for NodeOpUpgrade and NodeOp. Merge this into the argocd-cm ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.operator.kairos.io_NodeOpUpgrade: &health |
    hs = {status = "Progressing", message = "waiting for the controller"}
    local status = obj.status
    if status ~= nil and status.conditions ~= nil and status.observedGeneration == obj.metadata.generation then
      hs.message = status.message
      local health = {Complete = "Healthy", Failed = "Degraded", Stalled = "Degraded"}
      for _, condition in ipairs(status.conditions) do
        if condition.status == "True" and health[condition.type] ~= nil then
          hs.status = health[condition.type]
        end
      end
    end
    return hs
  resource.customizations.health.operator.kairos.io_NodeOp: *health
