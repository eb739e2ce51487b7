{{- /* These files are not templates, because their descriptions may contain braces. An annotation
keeps them when the chart is uninstalled. Otherwise all objects of their kinds would be deleted. */}}
{{- if .Values.crds.install }}
{{- range $path, $content := .Files.Glob "files/crds/*.yaml" }}
---
{{ $.Files.Get $path }}
{{- end }}
{{- end }}
