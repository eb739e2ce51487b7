//! G8: all nodes of an operation run the same image.

use crate::world::World;

impl World {
    /// Checks the image with which a command starts.
    pub(crate) fn check_one_image(&mut self, operation: &str, node: &str, image_id: &str) {
        let record = self.history.operations.get_mut(operation).unwrap();
        // G8 exempts plain commands, and the image of the node agent.
        let runs_agent = record.is_rollback || record.cloud_config().is_some();
        if !record.disrupts && record.spec.preflight.is_none() || runs_agent {
            return;
        }
        let first = record.image_id.get_or_insert_with(|| image_id.to_owned());
        let shown = &record.object["status"]["image"];
        let is_shown = shown["localIDs"]
            .as_object()
            .into_iter()
            .flat_map(|ids| ids.values())
            .chain([&shown["digest"]])
            .any(|digest| digest.as_str() == image_id.split('@').nth(1));
        if first != image_id {
            let explanation = format!("{node} runs {image_id}, and an earlier node ran {first}");
            self.violate("G8 mixed-images", explanation);
        } else if !is_shown {
            let explanation = format!("{node} runs {image_id}, which the status does not show");
            self.violate("G8 digest-not-shown", explanation);
        }
    }
}
