# Argo CD health checks for the operator's resources. Merge this into the argocd-cm ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.operator.kairos.io_NodeOpUpgrade: &health |
    local status = obj.status
    if status == nil or status.conditions == nil or status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "waiting for the controller"}
    end
    local conditions = {Ready = {}, Stalled = {}}
    for _, condition in ipairs(status.conditions) do
      conditions[condition.type] = condition
    end
    local health = "Progressing"
    if conditions.Ready.status == "True" then
      health = "Healthy"
    elseif conditions.Stalled.status == "True" then
      health = "Degraded"
    elseif obj.spec.paused or conditions.Ready.reason == "WindowClosed" then
      health = "Suspended"
    end
    return {status = health, message = status.message}
  resource.customizations.health.operator.kairos.io_NodeOp: *health
  resource.customizations.health.operator.kairos.io_NodeConfig: *health
  resource.customizations.health.build.kairos.io_OSArtifact: *health
