//! Keeps the witness on a disk that all nodes share.
//!
//! The witness is a log that breaks ties between two halves of a cluster, so only one node may
//! succeed in creating each record. A plain disk cannot create something exclusively. So each node
//! writes only to its own *slot* and reads all slots, and a consensus protocol decides who has
//! created a record. [`Client`] implements that protocol without I/O, and this file does its reads
//! and writes.
//!
//! The disk has two areas with slots. One holds the log. The *scratch* area holds a second log for
//! test writes, whose last record lists the names of the latest test objects (*samples*). The
//! record number in a node's scratch slot is its *mark*. Nodes report their marks to each other
//! over the network, to check that they really see the same disk.

use super::{Store, block_device, retry};
use cman_config::{DISK_SLOTS_MAX, WitnessConfig};
use cman_io::{
    clock,
    direct_disk::{DirectDisk, device_number},
};
use cman_types::NodeId;
use cman_witness_log::{
    Answer, Problem, ProblemKind, Request,
    disk::{
        Area, Client, Damage, Layout, Occupant, RESERVED_BYTES, SLOTS, Step, pause_after_conflict,
        survey,
    },
};
use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
};

const _: () = assert!(SLOTS == DISK_SLOTS_MAX);

/// How many of the newest samples a record of the scratch area lists. That is enough even if all
/// nodes make a test write at once.
const SAMPLES_MAX: usize = 2 * SLOTS;

pub(super) struct Disk {
    path: PathBuf,
    layout: Layout,
    /// The slot of this node.
    slot: usize,
    /// The node to which each slot belongs.
    owners: Vec<NodeId>,
    /// The slots that lack the mark which their node has reported, with that mark.
    unseen_marks: Mutex<BTreeMap<usize, u64>>,
    /// The disks from which fencing cuts a node off. The witness must not be on one of them.
    fenced_disks: Vec<String>,
    exclusive: Mutex<Exclusive>,
}

/// The state that only one request at a time may use.
struct Exclusive {
    /// It stays open, because udev examines a disk each time that a writer closes it.
    device: Option<DirectDisk>,
    log: Client,
    scratch: Client,
}

impl Disk {
    pub(super) fn new(witness: &WitnessConfig, node: NodeId) -> Result<Self, Problem> {
        let slot = witness.slots.iter().position(|owner| *owner == node);
        let slot = slot.ok_or_else(|| ProblemKind::Unusable.with("this node has no slot"))?;
        let client = Client::new(slot, witness.poll);
        Ok(Self {
            path: witness.location.local_path().into(),
            layout: Layout::new(witness.id.as_str()),
            slot,
            owners: witness.slots.clone(),
            unseen_marks: Mutex::default(),
            fenced_disks: witness.fenced_disks.clone(),
            exclusive: Mutex::new(Exclusive { device: None, log: client.clone(), scratch: client }),
        })
    }

    /// Runs `work` while no other thread or process of this node uses the disk. Otherwise a delayed
    /// write could overwrite a newer state of the slot (DW-01).
    fn with_device<T>(
        &self,
        work: impl FnOnce(&mut DirectDisk, &mut Exclusive) -> io::Result<T>,
    ) -> Result<T, Problem> {
        let mut exclusive = self.exclusive.lock().unwrap_or_else(PoisonError::into_inner);
        let attempt = || {
            // After an error, and after a new login to the storage, the device is opened again.
            let number = device_number(&self.path)?;
            let open = exclusive.device.take().filter(|device| device.number() == number);
            let mut device = open.map_or_else(|| DirectDisk::open(&self.path), Ok)?;
            // The two errors are that of taking the lock, and that of the work.
            let result = device.locked(|device| work(device, &mut exclusive))??;
            exclusive.device = Some(device);
            Ok(result)
        };
        attempt().map_err(|error| self.explain(&error))
    }

    fn explain(&self, error: &io::Error) -> Problem {
        let path = self.path.display();
        ProblemKind::Unreachable.with(match error.kind() {
            io::ErrorKind::NotFound => format!("there is no {path}; is the disk attached?"),
            _ => format!("{path}: {error}"),
        })
    }

    /// Carries out a request on the log in `area`.
    fn serve(&self, area: Area, request: Request) -> Result<Answer, Problem> {
        let answer = self.with_device(|device, exclusive| {
            let client =
                if area == Area::Log { &mut exclusive.log } else { &mut exclusive.scratch };
            client.begin(request);
            self.run_client(area, client, device)
        });
        match answer? {
            Ok(answer) => Ok(answer),
            // The header of the disk is not that of this witness.
            Err(Damage::Foreign) => Ok(Answer::Gone),
            Err(Damage::UnknownFormat) => {
                Err(ProblemKind::Unusable.with("a later release of cman has formatted it"))
            }
            Err(Damage::Slot(slot)) => Err(ProblemKind::Lost.with(format!(
                "slot {slot} is damaged; if it stays so, run `cman witness remove` and `cman \
                 witness add` while all nodes run"
            ))),
        }
    }

    /// Reads the slots and does what the client decides, until it has the answer to its request.
    /// The inner error means that the disk could be read, but its content is unusable.
    fn run_client(
        &self,
        area: Area,
        client: &mut Client,
        device: &mut DirectDisk,
    ) -> io::Result<Result<Answer, Damage>> {
        let mut step_began = clock::now();
        loop {
            let slots = match self.layout.look(area, &device.read_start(area.look_bytes())?) {
                Ok(slots) => slots,
                Err(damage) => return Ok(Err(damage)),
            };
            let now = clock::now();
            let step_time = now.since(std::mem::replace(&mut step_began, now));
            match client.on_look(now, &slots) {
                Step::Answer(answer) => return Ok(Ok(answer)),
                Step::Pause => {
                    // Another node is competing for the record, so back off for a random time.
                    let [random, ..] = getrandom::u32().unwrap_or_default().to_le_bytes();
                    thread::sleep(pause_after_conflict(step_time, random));
                }
                Step::Store(copies, state) => {
                    // A slot has two copies of its state, so that a torn write leaves one intact.
                    for copy in copies {
                        let block = self.layout.copy(area, self.slot, copy, &state);
                        let (offset, bytes) = block.ok_or_else(too_long)?;
                        device.write(offset, &bytes)?;
                    }
                }
            }
        }
    }

    /// The number of the last record of the scratch area, and the samples that it lists.
    fn samples(&self) -> Result<(u64, Vec<String>), Problem> {
        // A disk answers a read of any earlier record with its last one.
        let Answer::Later(number, text) = self.serve(Area::Scratch, Request::Read(0))? else {
            return Err(ProblemKind::Lost.with("data that was written to the disk is missing"));
        };
        // The first line is a random string, and each further line names a sample.
        Ok((number, String::from_utf8_lossy(&text).lines().skip(1).map(str::to_owned).collect()))
    }

    fn unseen_marks(&self) -> MutexGuard<'_, BTreeMap<usize, u64>> {
        self.unseen_marks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails while the mark of another node is missing from the disk (DW-10).
    fn check_marks(&self) -> Result<(), Problem> {
        if self.unseen_marks().is_empty() {
            return Ok(());
        }
        Err(ProblemKind::NotExclusive.with(
            "it lacks what another node has written, so both could get its vote. The path must \
             lead to the same disk on all nodes, not to a copy, and with no cache in between",
        ))
    }

    /// Explains that the disk is not formatted because it already holds something.
    fn refusal(&self, occupant: Occupant) -> Problem {
        let what = match occupant {
            Occupant::Data(offset) => format!("it has data at byte {offset}"),
            Occupant::OtherCluster(name) => {
                format!("it is the witness of the cluster {}", cman_config::shown(&name))
            }
            Occupant::OpenLog => {
                "it is the witness of a cluster with this name, and was not removed".to_owned()
            }
        };
        ProblemKind::Unusable.with(format!(
            "{what}. Choose an empty partition. If you are certain that nothing needs this one, \
             clear it with `dd if=/dev/zero of={} bs=1M count=1 oflag=direct`",
            self.path.display()
        ))
    }
}

fn too_long() -> io::Error {
    io::Error::other("the record is too long for a slot")
}

impl Store for Disk {
    fn examine(&self) -> Result<(), Problem> {
        let number = device_number(&self.path).map_err(|error| self.explain(&error))?;
        // The check opens the device exclusively. If the nodes are containers on one kernel,
        // another node's check can make it fail, so it is repeated.
        retry(|| block_device::check_unused(&self.path))?;
        block_device::check_shared(number)?;
        block_device::check_unfenced(number, &self.fenced_disks)?;
        let size = self.with_device(|device, _| device.size())?;
        if size < RESERVED_BYTES as u64 {
            let text = format!("it has {size} bytes, and a witness needs at least 1 MiB");
            return Err(ProblemKind::Unusable.with(text));
        }
        Ok(())
    }

    fn begin(&self, cluster: &str, first_record: &[u8]) -> Result<(), Problem> {
        let formatted = self.with_device(|device, _| {
            if let Err(occupant) = survey(&device.read_start(RESERVED_BYTES)?, cluster) {
                return Ok(Err(occupant));
            }
            device
                .write(0, &self.layout.format(cluster, first_record).ok_or_else(too_long)?)
                .map(Ok)
        });
        formatted?.map_err(|occupant| self.refusal(occupant))
    }

    fn ask(&self, request: &Request) -> Result<Answer, Problem> {
        self.check_marks()?;
        self.serve(Area::Log, request.clone())
    }

    /// Looks for the `marks` of the other nodes on the disk, and returns the mark of this node.
    ///
    /// A missing mark is remembered after its node has left the cluster, because that is exactly
    /// when two separate disks would give the vote to both halves.
    fn compare_marks(&self, marks: &[(NodeId, u64)]) -> Result<Option<u64>, Problem> {
        let bytes = self.with_device(|device, _| device.read_start(Area::Scratch.look_bytes()))?;
        let Ok(slots) = self.layout.look(Area::Scratch, &bytes) else { return Ok(None) };
        let mark_in = |slot: usize| Some(slots.get(slot)?.state()?.number);

        // Note all reported marks, and then drop those that their slots have reached.
        let mut unseen = self.unseen_marks();
        for (node, mark) in marks {
            if let Some(slot) = self.owners.iter().position(|owner| owner == node) {
                unseen.insert(slot, *mark);
            }
        }
        unseen.retain(|slot, mark| mark_in(*slot) < Some(*mark));
        Ok(mark_in(self.slot))
    }

    /// A disk stores only the names of samples. The checksums of its blocks detect corruption.
    fn has_sample(&self, name: &str, _content: &[u8]) -> Result<bool, Problem> {
        let (_, samples) = self.samples()?;
        Ok(samples.iter().any(|sample| sample == name))
    }

    fn create_sample(&self, name: &str, _content: &[u8]) -> Result<bool, Problem> {
        // An attempt fails if another node has just created a sample, and so taken the record
        // number.
        for _ in 0..SAMPLES_MAX {
            let (number, mut samples) = self.samples()?;
            if samples.iter().any(|sample| sample == name) {
                return Ok(false);
            }
            samples.truncate(SAMPLES_MAX - 1);
            // The first line is random, so that two requests for the same sample have different
            // content, and only one of them counts as having created the record.
            let text = format!("{}\n{name}\n{}", super::random_name()?, samples.join("\n"));
            let request = Request::Create(number.saturating_add(1), text.into_bytes());
            if self.serve(Area::Scratch, request)? == Answer::Created {
                return Ok(true);
            }
        }
        Err(ProblemKind::NoWrites.with("the disk does not keep what is written to it"))
    }

    /// There is nothing to delete, because later samples push the name out of the list.
    fn discard(&self, _name: &str) -> bool {
        true
    }

    fn warning(&self) -> Option<Problem> {
        let number = device_number(&self.path).ok()?;
        let problem = self
            .check_marks()
            .and_then(|()| block_device::check_shared(number))
            .and_then(|()| block_device::check_unfenced(number, &self.fenced_disks))
            .err()?;
        Some(problem.kind.with(format!("is unsuitable: {problem}")))
    }
}
