//! What a target has, by its listings and the lists of its generations. `plan` decides from this alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kelp_raft::Until;
use kelp_state::GroupId;
use kelp_state::shard::Origin;

use crate::error::{RepositoryError, Result};
use crate::generation::{Generation, GenerationName, table_name};
use crate::marker::Marker;
use crate::plan::Point;
use crate::repository::{GENERATIONS, IDLE, MISSING, Repository, TABLES, unless_damaged};
use crate::segment::SegmentName;

/// A reading begins again if pruning has removed a generation meanwhile.
const READINGS_MAX: usize = 8;

/// The faults that were found in the bytes of objects, by their paths or URLs.
pub(crate) type Faults = BTreeMap<String, &'static str>;

/// How much of a target is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// What a restore up to this point needs, or one of all that the target has.
    Restore(Option<Until>),
    /// All generations.
    All,
}

/// The objects of one shard, as of one reading.
pub struct Inventory {
    pub(crate) shard: GroupId,
    /// For messages.
    pub(crate) target: String,
    pub(crate) has_marker: bool,
    /// Oldest first.
    pub(crate) names: Vec<GenerationName>,
    /// Those that were read, oldest first.
    pub(crate) listed: Vec<Listed>,
    /// The intact ones after the oldest of those, by their last revisions.
    pub(crate) segments: Vec<SegmentName>,
    pub(crate) damaged_segments: Vec<(SegmentName, Damage)>,
    /// All tables in which damaged bytes were found. A generation names only its first.
    pub(crate) damaged_tables: Vec<Damage>,
    /// The last point at which the archive was known to have all entries.
    pub(crate) idle: Option<Point>,
    /// Where the archive continues that of a parent.
    pub(crate) origin: Option<Origin>,
    /// Read only if the scope needs it.
    pub(crate) parent: Option<Box<Inventory>>,
}

/// A generation that was read.
pub(crate) struct Listed {
    pub(crate) name: GenerationName,
    /// `None` if its list is damaged.
    pub(crate) generation: Option<Arc<Generation>>,
    /// Why it cannot be restored.
    pub(crate) damage: Option<Damage>,
    /// Whether the archive was to continue it. Known only in [`Scope::All`].
    pub(crate) is_archived: bool,
}

/// An object that is missing, or is not as it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    pub(crate) object: String,
    pub(crate) fault: &'static str,
}

impl Inventory {
    /// The names of all generations, oldest first.
    pub fn names(&self) -> Vec<GenerationName> {
        self.names.clone()
    }

    /// The generations that were read and whose lists are intact, oldest first.
    pub fn generations(&self) -> impl Iterator<Item = &Generation> {
        self.listed
            .iter()
            .filter_map(|own| own.generation.as_deref())
    }

    /// Whether the object that marks the repository is intact.
    pub fn has_marker(&self) -> bool {
        self.has_marker
    }

    /// Whether a cluster archives its log here, or has done so. It needs [`Scope::All`].
    pub fn has_archive(&self) -> bool {
        let is_announced = self.listed.iter().any(|own| own.is_archived);
        is_announced || !self.segments.is_empty() || self.origin.is_some()
    }

    /// Whether damaged bytes were found in a table. A new generation would reuse it.
    pub fn has_damaged_table(&self) -> bool {
        !self.damaged_tables.is_empty()
    }

    pub(crate) fn whole(&self) -> impl Iterator<Item = &Listed> {
        self.listed.iter().filter(|own| own.damage.is_none())
    }
}

impl From<Damage> for RepositoryError {
    fn from(Damage { object, fault }: Damage) -> Self {
        Self::Damaged { object, fault }
    }
}

impl Repository {
    /// Lists the target, and reads the generations that `scope` needs.
    pub fn inventory(&self, scope: Scope) -> BoxFuture<'_, Result<Inventory>> {
        Box::pin(async move { self.inventory_with(scope, &Faults::new()).await })
    }

    /// Like `inventory`, for a caller that has found `faults`.
    pub(crate) fn inventory_with<'a>(
        &'a self,
        scope: Scope,
        faults: &'a Faults,
    ) -> BoxFuture<'a, Result<Inventory>> {
        async move {
            for _ in 0..READINGS_MAX {
                let inventory = self.read_inventory(scope, faults).await?;
                // Pruning removes a generation before its segments and tables.
                let names = self.generations().await?;
                if inventory.names.iter().all(|name| names.contains(name)) {
                    return Ok(inventory);
                }
            }
            let text = format!(
                "pruning changes {} faster than it can be read",
                self.target()
            );
            Err(RepositoryError::Unavailable(text))
        }
        .boxed()
    }

    async fn read_inventory(&self, scope: Scope, faults: &Faults) -> Result<Inventory> {
        let has_marker = matches!(self.marker().await?, Marker::Version(_));
        // Each is written after what the next request reads.
        let idle = self.intact_note(IDLE).await?;
        let names = self.generations().await?;
        let tables = self.list(TABLES, "").await?.into_iter();
        let tables: BTreeMap<_, _> = tables.map(|object| (object.name, object.bytes)).collect();
        let origin = unless_damaged(self.origin().await)?.flatten();
        let (mut listed, mut needs_origin) = (Vec::new(), true);
        for name in names.iter().rev() {
            if matches!(scope, Scope::Restore(until) if !Point::from(*name).is_before(until)) {
                continue;
            }
            let mut own = self.read_listed(*name, &tables, faults).await?;
            needs_origin = scope == Scope::All || own.damage.is_some();
            own.is_archived = scope == Scope::All
                && self
                    .note_of(*name)
                    .await?
                    .is_some_and(|note| note.is_archived);
            listed.insert(0, own);
            if !needs_origin {
                break;
            }
        }
        let mut parent = None;
        let base = origin.filter(|_| needs_origin);
        if let Some(origin) = base {
            let (of_parent, until) = (
                self.of_shard(origin.parent),
                Until::Revision(origin.revision),
            );
            parent = Some(Box::new(
                of_parent
                    .inventory_with(Scope::Restore(Some(until)), faults)
                    .await?,
            ));
        }
        let base = base
            .map(GenerationName::from)
            .or(listed.first().map(|own| own.name));
        let mut segments = match base {
            Some(base) => self.segments_after(base.revision).await?,
            None => Vec::new(),
        };
        let mut damaged_segments = Vec::new();
        if !faults.is_empty() {
            let damage_of = |name: &SegmentName| {
                self.known_damage(&format!("{}/{name}", crate::repository::LOG), faults)
            };
            damaged_segments.extend(
                segments
                    .iter()
                    .filter_map(|name| Some((*name, damage_of(name)?))),
            );
            segments.retain(|name| damage_of(name).is_none());
        }
        let damage_of = |name| self.known_damage(&format!("{TABLES}/{name}"), faults);
        Ok(Inventory {
            damaged_tables: tables.into_keys().filter_map(damage_of).collect(),
            shard: self.shard(),
            target: self.target().to_string(),
            idle: idle.map(|idle| Point {
                revision: idle.position.revision,
                time_ms: idle.time_ms,
            }),
            has_marker,
            names,
            listed,
            segments,
            damaged_segments,
            origin,
            parent,
        })
    }

    async fn read_listed(
        &self,
        name: GenerationName,
        tables: &BTreeMap<String, u64>,
        faults: &Faults,
    ) -> Result<Listed> {
        let (generation, damage) = match self.generation(name).await {
            Ok(Some(generation)) => {
                let damage = generation.files()?.iter().find_map(|file| {
                    let table = table_name(file);
                    let object = format!("{TABLES}/{table}");
                    match tables.get(&table) {
                        None => Some(self.damage(&object, MISSING)),
                        Some(bytes) if *bytes != file.bytes => {
                            Some(self.damage(&object, "it has another length"))
                        }
                        Some(_) => self.known_damage(&object, faults),
                    }
                });
                (Some(Arc::new(generation)), damage)
            }
            Ok(None) => (
                None,
                Some(self.damage(&format!("{GENERATIONS}/{name}"), MISSING)),
            ),
            Err(RepositoryError::Damaged { object, fault }) => {
                (None, Some(Damage { object, fault }))
            }
            Err(error) => return Err(error),
        };
        Ok(Listed {
            name,
            generation,
            damage,
            is_archived: false,
        })
    }

    fn known_damage(&self, object: &str, faults: &Faults) -> Option<Damage> {
        let object = format!("{}/{object}", self.target());
        faults.get(&object).map(|&fault| Damage { object, fault })
    }

    fn damage(&self, object: &str, fault: &'static str) -> Damage {
        let object = format!("{}/{object}", self.target());
        Damage { object, fault }
    }
}
